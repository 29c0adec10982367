// Follows a topic: shows the newest records as they arrive.

import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { get, toApiError } from '../../api';
import { ErrorText } from '../../components/text';
import { plural } from '../../format';
import type { RecordsPart, TopicRecord } from '../../generated/responses';
import type { Params } from '../../router';
import { RecordTable } from './table';
import type { Omitted } from './topic';

const INTERVAL_MS = 1_000;
/** Without a limit, the page would claim to follow while a request hangs. */
const TIMEOUT_MS = 10_000;
const ROWS_MAX = 200;

interface LiveState {
  rows: TopicRecord[];
  skipped: number;
  /** Undefined until the first response. */
  omitted?: Omitted;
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
      const signal = AbortSignal.any([stop.signal, AbortSignal.timeout(TIMEOUT_MS)]);
      const part = await get<RecordsPart>('topic/records', query, signal);
      if (stop.signal.aborted) return;
      cursor.current = part.next;
      setState((old) => ({
        rows: [...part.rows, ...old.rows].slice(0, ROWS_MAX),
        skipped: old.skipped + part.skipped,
        omitted: part,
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
  const { rows, skipped, omitted, error } = state;
  const status = isPaused ? 'Paused.' : omitted && !error ? 'Following.' : 'Connecting…';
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
      <RecordTable rows={rows} omitted={omitted ?? {}} empty="No new records yet." />
    </>
  );
}
