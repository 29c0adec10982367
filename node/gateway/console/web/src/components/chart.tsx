// Charts of the recorded history of the cluster or of one object.

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useApi } from '../api';
import { age, bytes, count, rate, time } from '../format';
import type { History } from '../generated/responses';
import { hrefWith, useQuery } from '../router';
import { Loaded } from './page';
import { type Color, Plot, type Values } from './plot';
import './chart.css';

type Kind = 'cluster' | 'queue' | 'topic' | 'group' | 'subscription';

interface Definition {
  title: string;
  format: (value: number | null | undefined) => string;
  lines: [metric: string, label: string, color: Color][];
  /** Whether the compact row omits the chart. */
  isDetail?: boolean;
}

const CHARTS: Definition[] = [
  {
    title: 'Queue depth',
    format: count,
    lines: [
      ['available', 'Available', 'accent'],
      ['leased', 'Leased', 'warning'],
      ['dead_letters', 'Dead letters', 'critical'],
    ],
  },
  {
    title: 'Lag in records',
    format: count,
    lines: [
      ['group_lag', 'Group', 'accent'],
      ['subscription_lag', 'Subscription', 'warning'],
    ],
  },
  {
    title: 'Messages per second',
    format: rate,
    lines: [
      ['messages_in', 'Sent', 'accent'],
      ['messages_out', 'Delivered', 'warning'],
    ],
  },
  {
    title: 'Records per second',
    format: rate,
    lines: [
      ['records_in', 'Produced', 'accent'],
      ['records_out', 'Read', 'warning'],
    ],
  },
  {
    title: 'Message bytes per second',
    format: bytes,
    isDetail: true,
    lines: [
      ['queue_bytes_in', 'Sent', 'accent'],
      ['queue_bytes_out', 'Delivered', 'warning'],
    ],
  },
  {
    title: 'Record bytes per second',
    format: bytes,
    isDetail: true,
    lines: [
      ['topic_bytes_in', 'Produced', 'accent'],
      ['topic_bytes_out', 'Read', 'warning'],
    ],
  },
  {
    title: 'Cluster health',
    format: count,
    isDetail: true,
    lines: [
      ['problems', 'Problems', 'warning'],
      ['unreachable', 'Unreachable nodes', 'critical'],
    ],
  },
];

const RANGES: Record<string, [label: string, intervalMs: number]> = {
  '15m': ['15 min', 5_000],
  '1h': ['1 h', 10_000],
  '6h': ['6 h', 30_000],
  '24h': ['24 h', 30_000],
};
const DEFAULT_RANGE = '15m';
/** From this interval between samples, the charts state it. */
const SPARSE_S_MIN = 30;

const DISABLED = (
  <p class="empty">
    This node records no history, because <code>console.history_bytes_max</code> is 0.
  </p>
);

/** Returns the range that the query parameter `range` selects, and its polling interval. */
export function useRange(): { range: string; intervalMs: number } {
  const { range: chosen = '' } = useQuery();
  const range = Object.hasOwn(RANGES, chosen) ? chosen : DEFAULT_RANGE;
  return { range, intervalMs: RANGES[range][1] };
}

function RangeSelector({ current }: { current: string }): VNode {
  return (
    <nav class="chart-ranges" aria-label="Time range">
      {Object.entries(RANGES).map(([range, [label]]) => (
        <a key={range} href={hrefWith({ range })} aria-current={range === current || undefined}>
          {label}
        </a>
      ))}
    </nav>
  );
}

/** Returns the index of the first highest value, or -1 if all values are unknown. */
function peakIndex(values: Values): number {
  return values.indexOf(Math.max(...values.map((value) => value ?? -1)));
}

interface ChartProps {
  definition: Definition;
  history: History;
  isCompact: boolean;
}

function Chart({ definition, history, isCompact }: ChartProps): VNode | null {
  const { title, format } = definition;
  const [cursor, setCursor] = useState<number | null>(null);
  const lines = definition.lines.flatMap(([metric, label, color]) => {
    const values = history.series[metric];
    return values ? [{ label, color, values, peak: peakIndex(values) }] : [];
  });
  if (lines.length === 0) return null;
  const times = lines[0].values.map((_, at) => history.start_ms + at * history.step_ms);
  // Rare samples leave most slots empty, and a slot can be narrower than a pixel.
  const known = [...times.keys()].filter((at) => lines.some(({ values }) => values[at] !== null));
  const nearest = (to: number): number =>
    known.reduce((a, b) => (Math.abs(b - to) < Math.abs(a - to) ? b : a), known[0] ?? to);
  const clock = (at: number): string => time(times[at]).slice(11);
  // A long slot holds its highest sample, which can be far from the current value.
  const latest = history.step_ms < 60_000 ? 'Latest' : `Last ${age(history.step_ms / 1_000)}`;
  return (
    <figure class="chart">
      <figcaption>{title}</figcaption>
      <Plot
        times={times}
        lines={lines}
        format={format}
        height={isCompact ? 110 : 180}
        onCursor={(at) => setCursor(at === null ? null : nearest(at))}
      />
      <table aria-label={title}>
        <thead>
          <tr>
            <td />
            <th scope="col">{cursor === null ? latest : clock(cursor)}</th>
            <th scope="col">Peak</th>
            {!isCompact && <th scope="col">Peak at</th>}
          </tr>
        </thead>
        <tbody>
          {lines.map(({ label, color, values, peak }, at) => (
            <tr key={label}>
              <th scope="row">
                <span class={`chart-key chart-${color} chart-line-${at}`} />
                {label}
              </th>
              <td>{format(values.at(cursor ?? -1))}</td>
              <td>{format(values[peak])}</td>
              {!isCompact && <td>{values[peak] ? clock(peak) : ''}</td>}
            </tr>
          ))}
        </tbody>
      </table>
    </figure>
  );
}

function Charts({ history, isCompact }: Omit<ChartProps, 'definition'>): VNode {
  if (history.state === 'disabled') return DISABLED;
  if (Object.keys(history.series).length === 0) {
    return <p class="empty">Nothing is recorded that you have permission to describe.</p>;
  }
  const interval = (history.interval_ms ?? 0) / 1_000;
  const isSparse = interval >= SPARSE_S_MIN;
  return (
    <>
      {history.state === 'dropped' && (
        <p class="caution">
          This history may be incomplete, because the node reached its memory limit for history.
          Raise <code>console.history_bytes_max</code> to keep more.
        </p>
      )}
      <div class={isCompact ? 'charts chart-row' : 'charts'}>
        {CHARTS.filter(({ isDetail }) => !(isCompact && isDetail)).map((definition) => (
          <Chart
            key={definition.title}
            definition={definition}
            history={history}
            isCompact={isCompact}
          />
        ))}
      </div>
      {(!isCompact || isSparse) && (
        <p class="hint">
          {isSparse
            ? `Samples are ${age(interval)} apart, so shorter backlogs and outages can be missing.`
            : `Each point is the highest sample in ${age(history.step_ms / 1_000)}.`}{' '}
          A gap means that the value is unknown.
          {history.is_filtered && ' Totals include only the objects that you may describe.'}
        </p>
      )}
    </>
  );
}

interface HistoryChartsProps {
  kind: Kind;
  name?: string;
  /** Shows the main charts in a small row, without the range selector. */
  isCompact?: boolean;
}

/** The charts of the cluster or of one object. They use the query parameter `range`. */
export function HistoryCharts({ kind, name, isCompact = false }: HistoryChartsProps): VNode {
  const { range, intervalMs } = useRange();
  const state = useApi<History>('history/series', { kind, name, range }, { intervalMs });
  return (
    <>
      {!isCompact && <RangeSelector current={range} />}
      <Loaded state={state}>
        {(history) => <Charts history={history} isCompact={isCompact} />}
      </Loaded>
    </>
  );
}
