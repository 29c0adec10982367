// Scans. The node examines a bounded part per request and keeps no state; the page asks for the
// next part until it has enough. So a scan ends when the user cancels it or leaves the page.

import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { get, toApiError } from '../api';
import { count } from '../format';
import type { ScanPart } from '../generated/responses';
import { href, type Params } from '../router';
import { Field } from './action';
import { ErrorText } from './text';

/** A scan pauses after this many records, until the user continues it. */
const SCANNED_MAX = 1_000_000;

export interface Scan<T> extends ScanPart<T> {
  isRunning: boolean;
  error?: Error;
  cancel: () => void;
  /** Continues a scan that has paused. */
  resume: () => void;
  restart: () => void;
}

interface ScanState<T> extends ScanPart<T> {
  url: string;
  /** The numbers of rows and of records at which the scan pauses; null while it is paused. */
  goal: { rows: number; scanned: number } | null;
  error?: Error;
}

interface ScanOptions<T> {
  /** The number of further rows after which the scan pauses. */
  rowsPerStep?: number;
  /** Combines the rows so far with those of a new part. The default keeps the last 500. */
  merge?: (rows: T[], more: T[]) => T[];
}

/** Scans `/api/PATH`, and starts again when the parameters change. */
export function useScan<T>(path: string, params: Params, options: ScanOptions<T> = {}): Scan<T> {
  const { rowsPerStep = 50, merge = (rows, more) => [...rows, ...more].slice(-500) } = options;
  const url = href(path, params);
  const step = (scanned: number): ScanState<T>['goal'] => ({
    rows: rowsPerStep,
    scanned: scanned + SCANNED_MAX,
  });
  const start = (): ScanState<T> => ({
    url,
    rows: [],
    scanned: 0,
    remaining: null,
    next: '',
    goal: step(0),
  });
  const [stored, setState] = useState(start);
  if (stored.url !== url) setState(start());
  const state = stored.url === url ? stored : { ...start(), goal: null };
  useEffect(() => {
    const { goal, next } = stored;
    if (!goal || stored.url !== url) return;
    const request = new AbortController();
    get<ScanPart<T>>(path, { ...params, cursor: next }, request.signal).then(
      (part) => {
        if (request.signal.aborted) return;
        const scanned = stored.scanned + part.scanned;
        const left = { ...goal, rows: goal.rows - part.rows.length };
        const isDone = part.next === null || left.rows <= 0 || scanned >= goal.scanned;
        const rows = merge(stored.rows, part.rows);
        setState({ ...part, url, rows, scanned, goal: isDone ? null : left });
      },
      (error) => {
        if (!request.signal.aborted) setState({ ...stored, goal: null, error: toApiError(error) });
      },
    );
    return () => request.abort();
  }, [stored]);
  return {
    ...state,
    isRunning: stored.url !== url || state.goal !== null,
    cancel: () => setState((old) => ({ ...old, goal: null })),
    resume: () => setState((old) => ({ ...old, goal: step(old.scanned), error: undefined })),
    restart: () => setState(start()),
  };
}

/** The progress of a scan, with a button that cancels or continues it. */
export function ScanProgress<T>({ scan }: { scan: Scan<T> }): VNode {
  const { scanned, remaining, isRunning, next } = scan;
  const total = remaining === null ? undefined : scanned + remaining;
  const [label, onClick] = isRunning
    ? ['Cancel', scan.cancel]
    : next === null
      ? ['Refresh', scan.restart]
      : ['Continue', scan.resume];
  return (
    <>
      <ErrorText error={scan.error} />
      <div class="toolbar" aria-busy={isRunning}>
        {isRunning && <progress aria-label="Scan" max={total || 1} value={total ? scanned : 0} />}
        <p class="hint" role="status">
          {next === null
            ? `Examined all ${count(scanned)}.`
            : `Examined ${count(scanned)}${total ? ` of about ${count(total)}` : ''}.`}
        </p>
        <button type="button" onClick={onClick}>
          {label}
        </button>
      </div>
    </>
  );
}

/** The field `text` of a form that narrows a scan. */
export function TextSearch({ text = '' }: { text?: string }): VNode {
  return (
    <Field label="Contains text">
      <input
        name="text"
        data-verbatim
        size={16}
        maxLength={200}
        defaultValue={text}
        title="Searches keys, values and headers, ignoring case"
      />
    </Field>
  );
}
