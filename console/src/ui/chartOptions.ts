import uPlot from 'uplot';
import { clock, dateTime, DAY, HOUR, MINUTE, SECOND } from '../lib/format';

export interface Series {
  name: string;
  /** The name of a colour of the style sheet. */
  colour: string;
  values: (number | null)[];
}

export interface ChartLook {
  series: Series[];
  tick: (value: number) => string;
  /** A value holds until the next, as sums do. */
  stepped?: boolean;
  /** The series are equals, so the first is not shaded. */
  unfilled?: boolean;
  /** Each value is for one day, so no time of day is shown. */
  daily?: boolean;
  /** Limits the distances between the ticks of the value axis. */
  steps?: keyof typeof STEPS;
}

const STEPS = {
  binary: Array.from({ length: 50 }, (_, power) => 2 ** power),
  whole: Array.from({ length: 15 }, (_, power) => [1, 2, 5].map((digit) => digit * 10 ** power)).flat(),
};

const DAY_STEPS = [1, 2, 3, 7, 15, 30, 60, 90, 180].map((days) => days * DAY);

/** A canvas knows no custom properties, so the browser is made to resolve them. */
function resolve(element: HTMLElement, colour: string): string {
  element.style.color = `var(--${colour})`;
  return getComputedStyle(element).color;
}

function timeTick(ms: number, stepMs: number): string {
  if (stepMs >= DAY || (stepMs >= HOUR && clock(ms) === '00:00:00')) return dateTime(ms).split(' ', 2).join(' ');
  if (stepMs >= MINUTE) return clock(ms).slice(0, 5);
  return stepMs >= SECOND ? clock(ms) : clock(ms) + String((ms % SECOND) / SECOND).slice(1);
}

export function chartOptions(
  element: HTMLElement,
  look: ChartLook,
  onPoint: (index: number | null) => void,
): uPlot.Options {
  const axis = {
    stroke: resolve(element, 'muted'),
    font: `11px ${getComputedStyle(element).fontFamily}`,
    ticks: { show: false },
  };
  return {
    width: element.clientWidth,
    height: element.clientHeight,
    ms: 1,
    padding: [8, 32, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false }, points: { size: 7 } },
    scales: { y: { range: (_, __, max) => uPlot.rangeNum(0, max || 1, 0.1, true) } },
    axes: [
      {
        ...axis,
        size: 24,
        space: 80,
        ...(look.daily && { incrs: DAY_STEPS }),
        grid: { show: false },
        values: (_, ticks, __, ___, step) => ticks.map((ms) => timeTick(ms, step)),
      },
      {
        ...axis,
        size: 60,
        ...(look.steps && { incrs: STEPS[look.steps] }),
        space: 28,
        grid: { stroke: resolve(element, 'line'), width: 1 },
        values: (_, ticks) => ticks.map(look.tick),
      },
    ],
    series: [
      {},
      ...look.series.map(({ colour }, index): uPlot.Series => {
        const stroke = resolve(element, colour);
        return {
          stroke,
          width: 1.5,
          paths: look.stepped ? uPlot.paths.stepped?.({ align: 1 }) : uPlot.paths.linear?.(),
          fill: index === 0 && !look.unfilled ? stroke.replace(')', ', 0.1)') : undefined,
          points: { show: false, size: 4, fill: stroke, filter: alone },
        };
      }),
    ],
    hooks: { setCursor: [(chart) => onPoint(chart.cursor.idx ?? null)] },
  };
}

/** The values without a neighbour, which no line would show. */
function alone(chart: uPlot, series: number): number[] | null {
  const values = chart.data[series] as (number | null)[];
  const indexes = values.flatMap((value, at) =>
    value != null && values[at - 1] == null && values[at + 1] == null ? [at] : [],
  );
  return indexes.length ? indexes : null;
}
