// Navigation without page loads. The URL holds all state that is worth sharing.

import { useEffect, useState } from 'preact/hooks';

/** Query parameters. Those that are null, undefined or empty are left out. */
export type Params = Record<string, string | number | boolean | null | undefined>;

const NAVIGATED = 'navigated';

/**
 * The path under which a proxy serves the console, such as `/kontiki`; otherwise empty. Paths in
 * the source omit it: `navigate` and `rendering.ts` add it.
 */
export const BASE = location.pathname.replace(/\/[^/]*$/, '').replace(/^\/+/, '/');

/** Returns the path of the current page, such as `/queues`. */
export const currentPath = (): string =>
  location.pathname.slice(location.pathname.lastIndexOf('/'));

/** Returns a URL with query parameters, such as `href('/queue', { name })`. */
export function href(path: string, params: Params = {}): string {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(params)) {
    if (value !== null && value !== undefined && value !== '') query.set(name, String(value));
  }
  const text = query.toString();
  return text ? `${path}?${text}` : path;
}

/** Returns the current URL with some query parameters changed or removed. */
export function hrefWith(changes: Params): string {
  return href(currentPath(), { ...currentQuery(), ...changes });
}

export function navigate(url: string, { replace = false }: { replace?: boolean } = {}): void {
  // A second entry for the same URL would make the Back button seem to do nothing.
  if (replace || url === currentPath() + location.search)
    history.replaceState(null, '', BASE + url);
  else history.pushState(null, '', BASE + url);
  dispatchEvent(new Event(NAVIGATED));
}

function currentQuery(): Record<string, string | undefined> {
  return Object.fromEntries(new URLSearchParams(location.search));
}

/** Returns the query parameters, and renders the component again when the URL changes. */
export function useQuery(): Record<string, string | undefined> {
  const [, setUrl] = useState(location.href);
  useEffect(() => {
    const update = (): void => setUrl(location.href);
    update();
    for (const event of [NAVIGATED, 'popstate']) addEventListener(event, update);
    return () => {
      for (const event of [NAVIGATED, 'popstate']) removeEventListener(event, update);
    };
  }, []);
  return currentQuery();
}

/** Makes plain clicks on links to the console's pages navigate without a page load. */
export function interceptLinks(isPage: (path: string) => boolean): void {
  document.addEventListener('click', (event) => {
    const link = event.target instanceof Element ? event.target.closest('a') : null;
    const url = link?.getAttribute('href');
    const target = url?.startsWith(BASE) && url.slice(BASE.length);
    const isPlain = !(event.ctrlKey || event.metaKey || event.shiftKey || event.altKey);
    if (!target || !isPlain || !isPage(target.split('?')[0])) return;
    event.preventDefault();
    navigate(target);
  });
}
