// The cluster's last 24 hours: charts of its totals, and the objects with the highest peaks.

import type { VNode } from 'preact';
import { useApi } from '../../api';
import { HistoryCharts, useRange } from '../../components/chart';
import { Loaded, Page, Section } from '../../components/page';
import { type Column, Table } from '../../components/table';
import { Badges, Name } from '../../components/text';
import { bytes, count, time } from '../../format';
import type { Peak, Peaks } from '../../generated/responses';
import { href } from '../../router';

interface PeakTableProps {
  title: string;
  noun: string;
  rows: Peak[];
  empty: string;
  /** Returns the URL of an object's page; null if it is known to be deleted. */
  link: (row: Peak) => string | null;
}

function PeakTable({ title, noun, rows, empty, link }: PeakTableProps): VNode {
  const name = (row: Peak): VNode => {
    const url = link(row);
    return url ? (
      <a href={url}>
        <Name name={row.name} />
      </a>
    ) : (
      <>
        <Name name={row.name} />
        <Badges notes={[{ level: 'notice', text: 'deleted' }]} />
      </>
    );
  };
  const columns: Column<Peak>[] = [
    { title: noun, cell: name },
    { title: 'Peak', isNumber: true, cell: (row) => count(row.peak) },
    { title: 'Peak at', cell: (row) => time(row.time_ms) },
    { title: 'Latest', isNumber: true, cell: (row) => count(row.latest) },
  ];
  return (
    <Section title={title}>
      <Table label={title} columns={columns} rows={rows} rowKey={(row) => row.name} empty={empty} />
    </Section>
  );
}

function PeakTables({ peaks, range }: { peaks: Peaks; range: string }): VNode {
  const { memory, dropped_ms } = peaks;
  return (
    <>
      {dropped_ms !== null && (
        <p class="caution">
          The history reached its memory limit, last at {time(dropped_ms)}, so some objects may be
          missing below. Deleted objects are dropped first, then idle ones, then those with the
          lowest peaks. Raise <code>console.history_bytes_max</code> to keep more.
        </p>
      )}
      <PeakTable
        title="Deepest queues"
        noun="Queue"
        rows={peaks.queues}
        empty="No queue had available messages in any sample of this period."
        link={({ name, is_deleted }) =>
          is_deleted ? null : href('/queue', { name, tab: 'overview', range })
        }
      />
      <PeakTable
        title="Groups furthest behind"
        noun="Group"
        rows={peaks.groups}
        empty="No group had lag in any sample of this period."
        link={({ name }) => href('/group', { name, tab: 'history', range })}
      />
      {peaks.subscriptions.length > 0 && (
        <PeakTable
          title="Subscriptions furthest behind"
          noun="Subscription"
          rows={peaks.subscriptions}
          empty=""
          link={({ name }) => href('/subscriptions', { search: name, name, range })}
        />
      )}
      {memory && (
        <p class="hint">
          The history uses {bytes(memory[0])} of {bytes(memory[1])} in this node's memory. It is
          lost if all nodes stop at the same time.
        </p>
      )}
    </>
  );
}

export function HistoryPage(): VNode {
  const { range, intervalMs } = useRange();
  const state = useApi<Peaks | null>('history/peaks', { range }, { intervalMs });
  return (
    <Page title="History">
      <HistoryCharts kind="cluster" />
      <Loaded state={state}>
        {(peaks) => peaks && <PeakTables peaks={peaks} range={range} />}
      </Loaded>
    </Page>
  );
}
