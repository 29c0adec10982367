// Requests to the node that serves the page.

import { useEffect, useState } from 'preact/hooks';
import { BASE, href, hrefWith, type Params } from './router';

const POLL_INTERVAL_MS = 2_000;
const HEARTBEAT_TIMEOUT_MS = 5_000;
/** Longer than the node waits for other nodes, so that its partial response arrives. */
const READ_TIMEOUT_MS = 30_000;
/** Longer than the node waits for a request's body, and then for the change. */
const CHANGE_TIMEOUT_MS = 120_000;
const NAVIGATION_TIMEOUT_MS = 10_000;
const CHANGED = 'changed';
const UNANSWERED = 'The node is not responding.';

/** A failed request. The status is 0 if the node did not respond. */
export class ApiError extends Error {
  readonly status: number;
  /** The URL that starts single sign-on, if that would help. */
  readonly loginUrl?: string;

  constructor(status: number, message: string, loginUrl?: string) {
    super(message);
    this.status = status;
    this.loginUrl = loginUrl;
  }
}

export const toApiError = (error: unknown): ApiError =>
  error instanceof ApiError ? error : new ApiError(0, (error as Error).message);

async function send<T>(url: string, init: RequestInit, unanswered: string): Promise<T> {
  let response: Response;
  let text: string;
  try {
    // An absolute URL, because `fetch` refuses a relative one if the page's URL has credentials.
    response = await fetch(`${location.origin}${BASE}/${url}`, init);
    text = await response.text();
  } catch {
    throw new ApiError(0, unanswered);
  }
  if (response.ok) return JSON.parse(text);
  // The node never uses these statuses. A proxy does, if the node does not respond to it.
  if ([502, 504].includes(response.status)) throw new ApiError(0, unanswered);
  const isText = response.headers.get('Content-Type')?.startsWith('text/plain');
  const reason = (isText && text.trim()) || `The request failed with status ${response.status}.`;
  throw new ApiError(response.status, reason, response.headers.get('Kontiki-Login') ?? undefined);
}

const postOf = (input: object): RequestInit => ({
  method: 'POST',
  headers: { 'Content-Type': 'application/json' },
  body: JSON.stringify(input),
  signal: AbortSignal.timeout(CHANGE_TIMEOUT_MS),
});

let lastLoginChange: Promise<unknown> = Promise.resolve();

/** Runs one renewal or logout at a time, in all tabs: a provider may accept a token only once. */
function changeLogin<T>(step: 'refresh' | 'logout'): Promise<T> {
  const run = (): Promise<T> => send(`auth/${step}`, postOf({}), UNANSWERED);
  // Pages without TLS have no locks.
  const locked = async (): Promise<T> =>
    navigator.locks ? await navigator.locks.request(`login ${BASE}`, run) : run();
  const change = lastLoginChange.then(locked, locked);
  lastLoginChange = change;
  return change;
}

/** Renews the login. Some providers require a visit, from which the browser returns to this page. */
async function renew(): Promise<void> {
  const { url } = await changeLogin<{ url?: string }>('refresh');
  if (!url) return;
  location.assign(href(url, { page: hrefWith({}) }));
  // Until the browser has left, further requests would start the visit again.
  await new Promise((resolve) => setTimeout(resolve, NAVIGATION_TIMEOUT_MS));
}

let renewal: Promise<unknown> | undefined;

/** Renews an expired login, and repeats the request, which the node refused before running it. */
async function request<T>(url: string, init: RequestInit, unanswered: string): Promise<T> {
  let loginUrl: string | undefined;
  try {
    return await send(`api/${url}`, init, unanswered);
  } catch (error) {
    ({ loginUrl } = toApiError(error));
    if (!loginUrl) throw error;
  }
  renewal ??= renew().finally(() => {
    renewal = undefined;
  });
  await renewal.catch((error: ApiError) => {
    // While the provider is down, the login page still offers a password.
    throw error.status === 503 ? new ApiError(503, error.message, loginUrl) : error;
  });
  return send(`api/${url}`, init, unanswered);
}

/** Replaces the password that the browser remembers with the placeholder of `src/logout.rs`. */
function forgetPassword(): Promise<void> {
  return new Promise((resolve, reject) => {
    // Unlike `fetch`, this can answer a challenge with given credentials.
    const logout = new XMLHttpRequest();
    logout.open('GET', `${location.origin}${BASE}/logout`, true, 'logged-out', 'logged-out');
    logout.timeout = HEARTBEAT_TIMEOUT_MS;
    logout.onloadend = (): void =>
      logout.status === 200 ? resolve() : reject(new Error('close the browser to end it.'));
    logout.send();
  });
}

/** Ends the login here, and then at the provider. */
export async function logOut(login: {
  can_log_out: boolean;
  has_password: boolean;
}): Promise<void> {
  if (login.has_password) await forgetPassword();
  const home = { url: `${location.origin}${BASE}/` };
  location.assign((login.can_log_out ? await changeLogin<typeof home>('logout') : home).url);
}

/** Reads `/api/PATH` once. */
export function get<T>(path: string, params?: Params, signal?: AbortSignal): Promise<T> {
  const headers = { 'Kontiki-Preview': 'readable' };
  return request(href(path, params), { headers, signal }, UNANSWERED);
}

/** Reloads everything that `useApi` shows. */
export function refresh(): void {
  dispatchEvent(new Event(CHANGED));
}

/** Makes a change, and then refreshes everything that `useApi` shows. */
export async function post<T>(path: string, input: object): Promise<T> {
  const unanswered = 'The node did not respond. The change may or may not have been made.';
  const result = await request<T>(path, postOf(input), unanswered);
  refresh();
  return result;
}

/** The last data that arrived, and the error of the last request if that failed. */
export interface Loading<T> {
  data?: T;
  error?: ApiError;
  /** The time at which `data` arrived. */
  loadedMs?: number;
}

interface PollOptions {
  /** Milliseconds between requests; 0 loads only at first and after a change. */
  intervalMs?: number;
  /** Whether to keep the old data while the data for new parameters loads. */
  keepsData?: boolean;
  /** Whether the request detects a failed node: it times out early, and runs in a hidden tab. */
  isHeartbeat?: boolean;
  /** Whether the parameters have contents, which must stay out of URLs and so out of logs. */
  hasContents?: boolean;
}

/** Polls `/api/PATH` while the tab is visible. A null path loads nothing. */
export function useApi<T>(
  path: string | null,
  params?: Params,
  options: PollOptions = {},
): Loading<T> {
  const { intervalMs = POLL_INTERVAL_MS, keepsData, isHeartbeat, hasContents } = options;
  const url = path && href(path, params);
  const [state, setState] = useState<Loading<T> & { url?: string }>({});
  useEffect(() => {
    if (!url) return;
    let timer = 0;
    let latest: AbortController | undefined;
    /** The time between the last response and the next request; 0 if none is needed. */
    let pauseMs = 0;
    const load = async (): Promise<void> => {
      clearTimeout(timer);
      latest?.abort();
      const current = new AbortController();
      latest = current;
      pauseMs = intervalMs;
      const timeoutMs = isHeartbeat ? HEARTBEAT_TIMEOUT_MS : READ_TIMEOUT_MS;
      timer = setTimeout(() => current.abort(), timeoutMs);
      try {
        const { signal } = current;
        const [route, query] = url.split('?');
        const data = await (hasContents
          ? request<T>(
              route,
              { ...postOf(Object.fromEntries(new URLSearchParams(query))), signal },
              UNANSWERED,
            )
          : get<T>(url, {}, signal));
        if (latest !== current) return;
        setState({ url, data, loadedMs: Date.now() });
      } catch (thrown) {
        if (latest !== current) return;
        const error = toApiError(thrown);
        // A retry would be denied too, and add to the audit log.
        const isDenied = error.status === 401 || error.status === 403;
        if (isDenied) pauseMs = 0;
        // Data that is loaded rarely, or only once, also recovers with the node.
        if (error.status === 0) pauseMs = POLL_INTERVAL_MS;
        const isGone = isDenied || error.status === 404;
        setState((old) => (old.url === url && !isGone ? { ...old, error } : { url, error }));
      }
      clearTimeout(timer);
      if (pauseMs) timer = setTimeout(resume, pauseMs);
    };
    const resume = (): void => {
      if (pauseMs && (isHeartbeat || !document.hidden)) load();
    };
    load();
    addEventListener(CHANGED, load);
    document.addEventListener('visibilitychange', resume);
    return () => {
      clearTimeout(timer);
      latest?.abort();
      latest = undefined;
      removeEventListener(CHANGED, load);
      document.removeEventListener('visibilitychange', resume);
    };
  }, [url, intervalMs, isHeartbeat, hasContents]);
  return state.url === url || keepsData ? state : {};
}
