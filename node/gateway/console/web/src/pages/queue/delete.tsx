// Deletes messages by id. The ids are collected before the user confirms, so a message that arrives
// later is never deleted.

import type { VNode } from 'preact';
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { post, toApiError } from '../../api';
import { CloseButton } from '../../components/action';
import { ScanProgress, useScan } from '../../components/scan';
import { ErrorText } from '../../components/text';
import { count, plural } from '../../format';
import type { Queue } from '../../generated/responses';
import { withRemaining } from './summary';

/** The limit of `Session::delete_messages`. */
const IDS_PER_REQUEST = 1_000;

interface Progress {
  deleted: number;
  skipped: number;
  isRunning: boolean;
  error?: Error;
}

interface DeleteProps {
  name: string;
  /** Undefined while the ids are being collected. */
  ids?: string[];
  onChange: () => void;
  /** Describes the selection until the deletion starts. */
  children?: VNode;
}

function useDeletion({ name, ids = [], onChange }: DeleteProps): {
  progress?: Progress;
  start: () => void;
  stop: () => void;
} {
  const [progress, setProgress] = useState<Progress>();
  const isStopped = useRef(false);
  const stop = (): void => {
    isStopped.current = true;
  };
  useEffect(() => stop, []);
  const start = async (): Promise<void> => {
    const done: Progress = { deleted: 0, skipped: 0, isRunning: true };
    try {
      for (let at = 0; at < ids.length && !isStopped.current; at += IDS_PER_REQUEST) {
        setProgress({ ...done });
        const input = { name, ids: ids.slice(at, at + IDS_PER_REQUEST) };
        const part = await post<Pick<Progress, 'deleted' | 'skipped'>>(
          'queue/delete-messages',
          input,
        );
        done.deleted += part.deleted;
        done.skipped += part.skipped;
      }
    } catch (error) {
      done.error = toApiError(error);
    }
    setProgress({ ...done, isRunning: false });
    onChange();
  };
  return { progress, start, stop };
}

export function DeleteMessages(props: DeleteProps): VNode {
  const { progress, start, stop } = useDeletion(props);
  const { ids, children } = props;
  const total = ids?.length ?? 0;
  const amount = plural(total, 'message');
  const warning = `This permanently deletes ${amount}, even if leased. Later arrivals stay.`;
  return (
    <>
      {!progress && children}
      {progress?.isRunning && (
        <progress aria-label="Deletion" max={total} value={progress.deleted + progress.skipped} />
      )}
      <p role="status">
        {progress ? `Deleted ${count(progress.deleted)} of ${amount}.` : ids && warning}
        {!!progress?.skipped &&
          ` Skipped ${count(progress.skipped)} (already gone, moving or in a transaction).`}
      </p>
      <ErrorText error={progress?.error} />
      <div class="actions">
        <CloseButton label={progress && !progress.isRunning ? 'Close' : 'Cancel'} />
        {!progress && (
          <button type="button" class="destructive" disabled={total === 0} onClick={start}>
            Delete {ids && amount}
          </button>
        )}
        {progress?.isRunning && (
          <button type="button" onClick={stop}>
            Stop
          </button>
        )}
      </div>
    </>
  );
}

interface MatchingProps {
  queue: Queue;
  filter: string;
  onChange: () => void;
}

export function DeleteMatching({ queue, filter, onChange }: MatchingProps): VNode {
  const { name } = queue;
  const merge = (parts: string[][], more: string[][]): string[][] => [...parts, ...more];
  const scan = useScan('queue/ids', { name, filter }, { rowsPerStep: Infinity, merge });
  const { isRunning, rows, next } = scan;
  const ids = useMemo(() => (isRunning ? undefined : rows.flat()), [isRunning, rows]);
  return (
    <DeleteMessages name={name} ids={ids} onChange={onChange}>
      <div>
        <ScanProgress scan={withRemaining(scan, queue)} />
        {!!queue.stats?.held && (
          <p class="caution">
            The queue has {plural(queue.stats.held, 'held message')}. Those that match are deleted
            too.
          </p>
        )}
        {!isRunning && next !== null && (
          <p class="caution">The scan is incomplete. Only the messages found so far are deleted.</p>
        )}
      </div>
    </DeleteMessages>
  );
}
