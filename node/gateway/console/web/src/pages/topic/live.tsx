// Follows a topic: shows the newest records as they arrive.

import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { get, toApiError } from '../../api';
import { ErrorText } from '../../components/text';
import { plural } from '../../format';
import type { Params } from '../../router';
import { RecordTable } from './table';
import type { RecordsPart, TopicRecord } from './topic';

const INTERVAL_MS = 1_000;
const ROWS_MAX = 200;

interface LiveState {
  rows: TopicRecord[];
  skipped: number;
  unavailable?: number;
  hasStarted?: boolean;
  error?: Error;
}

/** The parameters must not change: give the component a key. */
export function Live({ params }: { params: Params }): VNode {
  const [state, setState] = useState<LiveState>({ rows: [], skipped: 0 });
  const [isPaused, setPaused] = useState(false);
  const cursor = useRef<string | null>(null);
  useEffect(() => {
    if (isPaused) return;
    const stop = new AbortController();
    let timer = 0;
    const read = async (): Promise<void> => {
      const query = { ...params, cursor: cursor.current };
      const part = await get<RecordsPart>('topic/records', query, stop.signal);
      if (stop.signal.aborted) return;
      cursor.current = part.next;
      setState((old) => ({
        rows: [...part.rows, ...old.rows].slice(0, ROWS_MAX),
        skipped: old.skipped + part.skipped,
        unavailable: part.unavailable,
        hasStarted: true,
      }));
    };
    const poll = async (): Promise<void> => {
      try {
        if (!document.hidden) await read();
      } catch (thrown) {
        if (stop.signal.aborted) return;
        const error = toApiError(thrown);
        setState((old) => ({ ...old, error }));
        // A retry would fail too, and a denial would add to the audit log.
        if ([400, 401, 403].includes(error.status)) return setPaused(true);
      }
      if (!stop.signal.aborted) timer = setTimeout(poll, INTERVAL_MS);
    };
    poll();
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [isPaused]);
  const { rows, skipped, unavailable, hasStarted, error } = state;
  const status = isPaused ? 'Paused.' : hasStarted && !error ? 'Following.' : 'Connecting…';
  return (
    <>
      <ErrorText error={error} />
      <div class="toolbar">
        <p class="hint" role="status">
          {status}
        </p>
        <button type="button" onClick={() => setPaused(!isPaused)}>
          {isPaused ? 'Resume' : 'Pause'}
        </button>
        {skipped > 0 && (
          <p class="note warning">Skipped about {plural(skipped, 'record')} to keep up.</p>
        )}
      </div>
      <RecordTable rows={rows} unavailable={unavailable} empty="No new records yet." />
    </>
  );
}
