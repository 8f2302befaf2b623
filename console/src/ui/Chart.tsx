import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import uPlot from 'uplot';
import { localDay, moment } from '../lib/format';
import { useStore } from '../lib/store';
import { isDark } from '../lib/theme';
import { chartOptions, type ChartLook } from './chartOptions';

interface Props extends ChartLook {
  label: string;
  /** Milliseconds since the epoch. */
  times: number[];
  format: (value: number) => string;
  /** Shows values only under the pointer, for a page that already has the last ones. */
  omitsLast?: boolean;
}

export function Chart({ label, times, format, omitsLast, ...look }: Props) {
  const host = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  const [pointed, setPointed] = useState<number | null>(null);
  const dark = useStore(isDark);
  const data: uPlot.AlignedData = [times, ...look.series.map(({ values }) => values)];

  useLayoutEffect(() => {
    const element = host.current!;
    const chart = new uPlot(chartOptions(element, look, setPointed), data, element);
    plot.current = chart;
    const observer = new ResizeObserver(() =>
      chart.setSize({ width: element.clientWidth, height: element.clientHeight }),
    );
    observer.observe(element);
    return () => {
      observer.disconnect();
      chart.destroy();
    };
  }, [dark, look.series.map(({ name }) => name).join()]);

  useLayoutEffect(() => plot.current?.setData(data), [times]);

  const index = Math.min(pointed ?? (omitsLast ? -1 : Infinity), times.length - 1);
  return (
    <div class="chart">
      <div ref={host} class="plot" role="img" aria-label={label} />
      <p class="readout">
        {look.series.map(({ name, colour, values }) => {
          const value = values[index];
          return (
            <span key={name} class={`key ${colour}`}>
              {name} {(index >= 0 || !omitsLast) && <b>{value == null ? '–' : format(value)}</b>}
            </span>
          );
        })}
        {index >= 0 && <time>{(look.daily ? localDay : moment)(times[index]!)}</time>}
      </p>
    </div>
  );
}
