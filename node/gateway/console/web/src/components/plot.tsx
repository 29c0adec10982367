// A line plot over time, drawn by uPlot. Its parent provides the legend and the text alternative.

import type { VNode } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import uPlot from 'uplot';
import 'uplot/dist/uPlot.min.css';
import { bytes, count, time } from '../format';

/** One value for each time; null where it is unknown. */
export type Values = (number | null)[];

/** The name of a variable of the theme. */
export type Color = 'accent' | 'warning' | 'critical';

interface PlotProps {
  /** Milliseconds since 1970. */
  times: number[];
  lines: { color: Color; values: Values }[];
  format: (value: number) => string;
  height: number;
  /** Receives the index of the time under the pointer. */
  onCursor: (index: number | null) => void;
}

/** Lines differ in more than color. `chart.css` has the same styles for the legend. */
const DASHES = [[], [6, 3], [2, 3]];
const MINUTES = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720];
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, power) => 2 ** power);
const INTEGERS = Array.from(
  { length: 54 },
  (_, at) => [1, 2, 5][at % 3] * 10 ** Math.floor(at / 3),
);

const compact = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });

/** A canvas cannot use CSS variables, so each drawing reads the current value. */
const themed = (name: string) => (): string =>
  getComputedStyle(document.documentElement).getPropertyValue(`--${name}`);

/** Returns the indexes of the values between two gaps, which no line would show. */
function isolated(plot: uPlot, series: number): number[] {
  const values = plot.data[series] as Values;
  const isKnown = (at: number): boolean => typeof values[at] === 'number';
  return [...values.keys()].filter((at) => isKnown(at) && !isKnown(at - 1) && !isKnown(at + 1));
}

function options({ lines, format, height, onCursor }: PlotProps, width: number): uPlot.Options {
  const axis: uPlot.Axis = {
    stroke: themed('muted'),
    font: '12px system-ui, sans-serif',
    grid: { stroke: themed('line'), width: 1 },
    ticks: { show: false },
  };
  const label = format === bytes ? bytes : compact.format;
  return {
    width,
    height,
    ms: 1,
    padding: [8, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    hooks: { setCursor: [(plot) => onCursor(plot.cursor.idx ?? null)] },
    scales: { y: { range: (_plot, _min, max) => [0, max ? max * 1.1 : 1] } },
    axes: [
      {
        ...axis,
        size: 24,
        space: 48,
        incrs: MINUTES.map((minutes) => minutes * 60_000),
        values: (_plot, ticks) => ticks.map((ms) => time(ms).slice(11, 16)),
      },
      {
        ...axis,
        size: format === bytes ? 62 : 44,
        space: 28,
        ...(format === bytes && { incrs: POWERS_OF_TWO }),
        ...(format === count && { incrs: INTEGERS }),
        values: (_plot, ticks) => ticks.map((value) => label(value)),
      },
    ],
    series: [
      {},
      ...lines.map(({ color }, at) => ({
        stroke: themed(color),
        width: 2,
        dash: DASHES[at].map((length) => length * devicePixelRatio),
        points: { show: false, filter: isolated, size: 5, fill: themed(color) },
      })),
    ],
  };
}

export function Plot(props: PlotProps): VNode {
  const { times, lines, height } = props;
  const element = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  useEffect(() => {
    const parent = element.current as HTMLDivElement;
    const data: uPlot.AlignedData = [times, ...lines.map(({ values }) => values)];
    const created = new uPlot(options(props, parent.clientWidth), data, parent);
    plot.current = created;
    const sizes = new ResizeObserver(() => created.setSize({ width: parent.clientWidth, height }));
    sizes.observe(parent);
    const scheme = matchMedia('(prefers-color-scheme: dark)');
    const redraw = (): void => created.redraw();
    scheme.addEventListener('change', redraw);
    return () => {
      sizes.disconnect();
      scheme.removeEventListener('change', redraw);
      created.destroy();
    };
  }, [lines.length, height]);
  // The values are the same arrays until new data arrives, so moving the pointer draws nothing.
  useEffect(() => {
    plot.current?.setData([times, ...lines.map(({ values }) => values)]);
  }, [lines[0].values]);
  return <div ref={element} class="chart-plot" aria-hidden="true" />;
}
