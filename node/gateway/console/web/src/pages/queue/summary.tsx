// Dead letters, grouped by reason and origin.

import type { VNode } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { Section } from '../../components/page';
import { type Scan, ScanProgress, useScan } from '../../components/scan';
import { type Column, Table } from '../../components/table';
import { Name } from '../../components/text';
import { count, time, UNKNOWN } from '../../format';
import type { MessageGroup, Queue } from '../../generated/responses';
import { href, useQuery } from '../../router';
import { length, reasonText } from './model';

const GROUPS_SHOWN = 20;

/** Adds up equal groups. The largest comes first. */
function merge(groups: MessageGroup[], more: MessageGroup[]): MessageGroup[] {
  const all = new Map(groups.map((group) => [group.filter, group]));
  for (const group of more) {
    const old = all.get(group.filter) ?? { ...group, count: 0 };
    all.set(group.filter, {
      ...group,
      count: old.count + group.count,
      oldest_ms: Math.min(old.oldest_ms, group.oldest_ms),
      newest_ms: Math.max(old.newest_ms, group.newest_ms),
    });
  }
  return [...all.values()].sort((one, other) => other.count - one.count);
}

export const useSummary = (name: string, filter = ''): Scan<MessageGroup> =>
  useScan('queue/summary', { name, filter }, { rowsPerStep: Infinity, merge });

/** Estimates the rest of a scan that began at the start of the queue. */
export function withRemaining<T>(scan: Scan<T>, { stats }: Queue): Scan<T> {
  return { ...scan, remaining: stats && Math.max(length(stats) - scan.scanned, 0) };
}

/** Restarts a scan when `revision` changes. */
export function useRestart<T>(scan: Scan<T>, revision: string): void {
  const previous = useRef(revision);
  useEffect(() => {
    if (previous.current !== revision) scan.restart();
    previous.current = revision;
  }, [revision]);
}

function GroupLink({ group: { reason, filter } }: { group: MessageGroup }): VNode {
  const query = useQuery();
  return (
    <a
      href={href('/queue', { name: query.name, tab: 'messages', filter })}
      aria-current={filter === query.filter ? 'true' : undefined}
    >
      <Name name={reasonText(reason)} />
    </a>
  );
}

const COLUMNS: Column<MessageGroup>[] = [
  { title: 'Reason', cell: (group) => <GroupLink group={group} /> },
  {
    title: 'Origin',
    cell: ({ origin }) => (origin ? <Name name={origin} page="/queue" /> : UNKNOWN),
  },
  { title: 'Messages', isNumber: true, cell: (group) => count(group.count) },
  { title: 'Oldest', cell: (group) => time(group.oldest_ms) },
  { title: 'Newest', cell: (group) => time(group.newest_ms) },
];

export function Summary({ queue, revision }: { queue: Queue; revision: string }): VNode {
  const scan = useSummary(queue.name);
  useRestart(scan, revision);
  const hidden = scan.rows.length - GROUPS_SHOWN;
  return (
    <Section title="Why messages failed">
      <div class="queue-summary">
        <Table
          label="Reasons"
          columns={COLUMNS}
          rows={scan.rows.slice(0, GROUPS_SHOWN)}
          rowKey={(group) => group.filter}
          empty={scan.next === null ? 'No dead letters.' : 'None found so far.'}
        />
      </div>
      {hidden > 0 && <p class="hint">Smaller groups that are not shown: {count(hidden)}.</p>}
      <ScanProgress scan={withRemaining(scan, queue)} />
    </Section>
  );
}
