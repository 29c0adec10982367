// The messages of a queue, read without leasing them, and the actions on a selection.

import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { Section } from '../../components/page';
import { ScanProgress, useScan } from '../../components/scan';
import { type Column, Table } from '../../components/table';
import { count } from '../../format';
import type { Message, Queue } from '../../generated/responses';
import { hrefWith, navigate, useQuery } from '../../router';
import { Bulk } from './bulk';
import { columnsFor, ID } from './columns';
import { CriteriaForm, useCriteria } from './criteria';
import { MessageDialog } from './message';
import type { Selection } from './model';
import { Summary, useRestart, withRemaining } from './summary';

const FOLLOWED_MAX = 200;

function Follow({ name }: { name: string }): VNode {
  const { filter } = useCriteria();
  const merge = (rows: Message[], more: Message[]): Message[] =>
    [...[...more].reverse(), ...rows].slice(0, FOLLOWED_MAX);
  const scan = useScan('queue/follow', { name, filter }, { rowsPerStep: Infinity, merge });
  return (
    <>
      <p class="hint">
        Newest first, at most 50 per second. A message that is settled within a second may not
        appear.
      </p>
      <Table
        label="New messages"
        columns={[ID, ...columnsFor(scan.rows)]}
        rows={scan.rows}
        rowKey={(message) => message.id}
        empty={scan.next ? 'Waiting for new messages…' : 'Finding the end of the queue…'}
      />
      {!scan.isRunning && <ScanProgress scan={scan} />}
    </>
  );
}

function checkboxColumn(ids: string[], setIds: (ids: string[]) => void): Column<Message> {
  const toggle = (id: string): void =>
    setIds(ids.includes(id) ? ids.filter((other) => other !== id) : [...ids, id]);
  return {
    ...ID,
    cell: (message) => (
      <span class="queue-select">
        <input
          type="checkbox"
          aria-label={`Select ${message.id}`}
          checked={ids.includes(message.id)}
          onChange={() => toggle(message.id)}
        />
        {ID.cell(message)}
      </span>
    ),
  };
}

function selectionOf(rows: Message[]): Selection {
  // A restored cluster, or a new queue of the same name, gives these offsets to later messages.
  const newest = Math.max(...rows.map((it) => it.sent_ms));
  return {
    ids: rows.map((it) => it.id),
    filter: `meta.offset in [${rows.map((it) => it.offset)}] && meta.timestamp_ms <= ${newest}`,
  };
}

interface BrowseProps {
  queue: Queue;
  revision: string;
  onChange: () => void;
  /** Called if the list has dead letters. */
  onDeadLetters: () => void;
}

function Browse({ queue, revision, onChange, onDeadLetters }: BrowseProps): VNode {
  const criteria = useCriteria();
  const scan = useScan<Message>('queue/messages', { name: queue.name, ...criteria });
  useRestart(scan, revision);
  const hasDeadLetters = scan.rows.some((message) => message.reason);
  useEffect(() => (hasDeadLetters ? onDeadLetters() : undefined), [hasDeadLetters]);
  const [checked, setChecked] = useState<string[]>([]);
  useEffect(() => setChecked([]), [criteria.filter]);
  const rows = scan.rows.filter((message) => checked.includes(message.id));
  const selection = rows.length > 0 ? selectionOf(rows) : { filter: criteria.filter };
  const scope =
    rows.length > 0 ? `${count(rows.length)} selected` : criteria.filter ? 'all matching' : 'all';
  const none = criteria.filter
    ? 'No message matches.'
    : 'The queue is empty. Use Send message to add one.';
  return (
    <>
      <Bulk queue={queue} selection={selection} scope={scope} onChange={onChange}>
        {rows.length > 0 && (
          <button type="button" onClick={() => setChecked([])}>
            Clear selection
          </button>
        )}
      </Bulk>
      <Table
        label="Stored messages"
        columns={[checkboxColumn(checked, setChecked), ...columnsFor(scan.rows)]}
        rows={scan.rows}
        rowKey={(message) => message.id}
        empty={scan.next === null ? none : 'None found so far.'}
      />
      {'filter_errors' in scan && scan.filter_errors !== 0 && (
        <p class="hint">
          The filter fails on some messages, which do not match. Use <code>has(body.total)</code>{' '}
          for an optional JSON field.
        </p>
      )}
      <ScanProgress scan={criteria.from || criteria.since_ms ? scan : withRemaining(scan, queue)} />
    </>
  );
}

/** Changes when a redrive ends, and again when its messages have left the queue. */
function useRedriveRevision(queue: Queue): string {
  const ended = queue.redrives?.find((task) => !task.dry_run && !task.is_active)?.number;
  const [drained, setDrained] = useState(ended);
  const previous = useRef(ended);
  useEffect(() => {
    // Only a later response has figures that were certainly read after the redrive ended.
    if (queue.stats?.moving === 0) setDrained(previous.current);
    previous.current = ended;
  }, [queue]);
  return `${ended} ${drained}`;
}

export function Messages({ queue, revision }: { queue: Queue; revision: number }): VNode {
  const { id, follow } = useQuery();
  const [deletions, setDeletions] = useState(0);
  // A queue that gets dead letters through an exchange is recognized by its messages.
  const [hasDeadLetters, setHasDeadLetters] = useState(false);
  const current = [revision, deletions, useRedriveRevision(queue)].join();
  const toggle = (
    <button type="button" onClick={() => navigate(hrefWith({ follow: follow ? null : true }))}>
      {follow ? 'Stop following' : 'Follow live'}
    </button>
  );
  return (
    <>
      {(queue.is_dead_letter || hasDeadLetters) && <Summary queue={queue} revision={current} />}
      <Section title="Messages" actions={toggle}>
        <CriteriaForm />
        {follow ? (
          <Follow name={queue.name} />
        ) : (
          <Browse
            queue={queue}
            revision={current}
            onChange={() => setDeletions((old) => old + 1)}
            onDeadLetters={() => setHasDeadLetters(true)}
          />
        )}
      </Section>
      {id && <MessageDialog name={queue.name} id={id} />}
    </>
  );
}
