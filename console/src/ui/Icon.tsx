const PATHS = {
  pulse: 'M1.5 8h3l2-5 3 10 2-5h3',
  chart: 'M2 2.5v11h12M4.5 10.5l3-4 2.5 2 3.5-4.5',
  bars: 'M2 3.5h12M2 8h8M2 12.5h10',
  send: 'M14 2 2 6.5 7 9l2.5 5zM14 2 7 9',
  device: 'M2 3h12v8H2zM5.5 14h5M8 11v3',
  flag: 'M3.5 14V2.5h9l-2 3 2 3h-9',
  person: 'M10.5 5a2.5 2.5 0 1 1-5 0 2.5 2.5 0 0 1 5 0zM3 14a5 4.3 0 0 1 10 0',
  filter: 'M2 3h12L9.5 8.5V13l-3-1.5v-3z',
  barred: 'M14 8A6 6 0 1 1 2 8a6 6 0 0 1 12 0zM3.8 3.8l8.4 8.4',
  bell: 'M2.5 11.5h11L12 9V6a4 4 0 0 0-8 0v3zM6.5 14h3',
  download: 'M8 2.5V10M5 7l3 3 3-3M3 13.5h10',
  servers: 'M2 2.5h12V7H2zM2 9h12v4.5H2zM4.5 4.8h.1M4.5 11.3h.1',
  grid: 'M2.5 2.5h4v4h-4zM9.5 2.5h4v4h-4zM2.5 9.5h4v4h-4zM9.5 9.5h4v4h-4z',
  key: 'M8 11a3 3 0 1 1-6 0 3 3 0 0 1 6 0zM7.2 8.8 13.5 2.5M11.5 4.5l2 2',
  outward: 'M6.5 3H3v10h10V9.5M9.5 2.5h4v4M13.5 2.5 8 8',
  clock: 'M14 8A6 6 0 1 1 2 8a6 6 0 0 1 12 0zM8 4.8V8l2 1.5',
  hash: 'M6.5 2.5l-2 11M11.5 2.5l-2 11M3 5.5h11M2 10.5h11',
  prompt: 'M2.5 4l4 4-4 4M8.5 12.5h5',
  exchange: 'M2.5 5h11M11 2.5 13.5 5 11 7.5M13.5 11h-11M5 8.5 2.5 11 5 13.5',
  bolt: 'M9 1.5 3 9h4.5L7 14.5 13 7H8.5z',
  lock: 'M3 7h10v7H3zM5.3 7V4.7a2.7 2.7 0 0 1 5.4 0V7',
  shield: 'M8 2l5 1.5V8c0 3-2 5-5 6-3-1-5-3-5-6V3.5z',
  sun: 'M10.5 8a2.5 2.5 0 1 1-5 0 2.5 2.5 0 0 1 5 0zM8 1.5v1M8 13.5v1M1.5 8h1M13.5 8h1M3.4 3.4l.7.7M11.9 11.9l.7.7M3.4 12.6l.7-.7M11.9 4.1l.7-.7',
  moon: 'M13.5 9.5a5.8 5.8 0 1 1-7-7 5.5 5.5 0 0 0 7 7z',
  pause: 'M5.5 3v10M10.5 3v10',
  play: 'M4.5 2.5v11l9-5.5z',
  leave: 'M6 2.5H3v11h3M10.5 5l3 3-3 3M13.5 8h-7',
  menu: 'M2.5 4h11M2.5 8h11M2.5 12h11',
  close: 'M4 4l8 8M12 4l-8 8',
};

export type IconName = keyof typeof PATHS;

export const Icon = ({ name }: { name: IconName }) => (
  <svg class="icon" viewBox="0 0 16 16" aria-hidden="true">
    <path d={PATHS[name]} />
  </svg>
);

export const IconButton = ({ icon, label, onClick }: { icon: IconName; label: string; onClick: () => void }) => (
  <button type="button" class="quiet square" aria-label={label} title={label} onClick={onClick}>
    <Icon name={icon} />
  </button>
);
