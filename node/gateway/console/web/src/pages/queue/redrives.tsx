// The running and recent redrives. The cluster stores them, so they outlive the page.

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { post, toApiError } from '../../api';
import { Section } from '../../components/page';
import { type Column, Table } from '../../components/table';
import { Badges, ErrorText, Name } from '../../components/text';
import { count, plural, time } from '../../format';
import type { Note, Queue, Redrive } from '../../generated/responses';
import { useSession } from '../../session';

const LEVELS: Record<Redrive['status'], Note['level']> = {
  running: 'notice',
  completed: 'good',
  cancelling: 'warning',
  cancelled: 'warning',
  failed: 'critical',
};

function Status({ task: { status, failure } }: { task: Redrive }): VNode {
  if (status === 'running' && failure)
    return <Badges notes={[{ level: 'warning', text: 'waiting' }]} />;
  return <Badges notes={[{ level: LEVELS[status], text: status }]} />;
}

function Target({ task: { target } }: { task: Redrive }): VNode {
  return target ? <Name name={target} page="/queue" /> : <span>the original queues</span>;
}

/** The running redrive, or else the result of one that ended while the page was open. */
export function ActiveRedrive({ queue }: { queue: Queue }): VNode | null {
  const { session } = useSession();
  const [error, setError] = useState<Error>();
  const [ended] = useState(queue.redrives?.find((it) => !it.is_active && !it.dry_run)?.number);
  const task = queue.redrives?.find((it) => it.is_active || !it.dry_run);
  if (!task || task.number === ended) return null;
  const verb = task.dry_run ? 'Preview: would redrive' : 'Redrove';
  // After a failure, a redrive can end before its messages arrive.
  const waiting = task.is_active ? 0 : Math.min(queue.stats?.moving ?? 0, task.moved);
  const cancel = (): Promise<void> =>
    post('queue/cancel-redrive', { name: queue.name, number: task.number }).then(
      () => setError(undefined),
      (thrown) => setError(toApiError(thrown)),
    );
  return (
    <section class="card" aria-label="Current redrive">
      <div class="toolbar queue-redrive">
        <Status task={task} />
        <p role="status">
          {verb} {plural(task.moved, 'message')} to <Target task={task} />.
          {task.stranded > 0 && ` ${count(task.stranded)} cannot be moved.`}
          {waiting > 0 && (
            <strong>
              {' '}
              {plural(waiting, 'message')} {waiting === 1 ? 'has' : 'have'} not arrived yet.
            </strong>
          )}
        </p>
        {task.is_active && (
          <>
            <progress aria-label="Redrive" max={task.total || 1} value={task.examined} />
            <p class="hint">
              Examined {count(task.examined)} of {count(task.total)}.
            </p>
            <button
              type="button"
              disabled={!queue.can.redrive || session?.write_refusal !== null}
              onClick={cancel}
            >
              Cancel redrive
            </button>
          </>
        )}
      </div>
      <ErrorText error={task.failure ? new Error(task.failure) : error} />
    </section>
  );
}

const COLUMNS: Column<Redrive>[] = [
  { title: 'Started', cell: (task) => time(task.started_ms) },
  { title: 'Status', cell: (task) => <Status task={task} /> },
  { title: 'Target', cell: (task) => <Target task={task} /> },
  { title: 'Moved', isNumber: true, cell: (task) => count(task.moved) },
  { title: 'Not movable', isNumber: true, cell: (task) => count(task.stranded) },
  { title: 'Reason', cell: (task) => task.failure && <Name name={task.failure} /> },
];

export function Redrives({ queue }: { queue: Queue }): VNode | null {
  const tasks = queue.redrives?.filter((task) => !task.dry_run) ?? [];
  if (tasks.length === 0) return null;
  return (
    <Section title="Recent redrives">
      <Table label="Redrives" columns={COLUMNS} rows={tasks} rowKey={(it) => it.number} empty="" />
    </Section>
  );
}
