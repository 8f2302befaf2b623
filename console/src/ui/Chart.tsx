import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import uPlot from 'uplot';
import { moment } from '../lib/format';
import { useStore } from '../lib/store';
import { isDark } from '../lib/theme';
import { chartOptions, type ChartLook } from './chartOptions';

interface Props extends ChartLook {
  label: string;
  /** Milliseconds since the epoch. */
  times: number[];
  format: (value: number) => string;
}

export function Chart({ label, times, format, ...look }: Props) {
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

  const index = Math.min(pointed ?? Infinity, times.length - 1);
  return (
    <div class="chart">
      <div ref={host} class="plot" role="img" aria-label={label} />
      <p class="readout">
        {look.series.map(({ name, colour, values }) => {
          const value = values[index];
          return (
            <span key={name} class={`key ${colour}`}>
              {name} <b>{value == null ? '–' : format(value)}</b>
            </span>
          );
        })}
        {index >= 0 && <time>{moment(times[index]!)}</time>}
      </p>
    </div>
  );
}
