// The frame around all pages: navigation, health, and the warning about a node that is down.

import { render, type VNode } from 'preact';
import { useEffect, useErrorBoundary, useRef, useState } from 'preact/hooks';
import { type Loading, logOut, refresh, useApi } from './api';
import { Page } from './components/page';
import { Badges, ErrorText, Name } from './components/text';
import { TIME_ZONE, time } from './format';
import { LoginPage } from './login';
import { installRenderingRules } from './rendering';
import { RoleNotice } from './role';
import { currentPath, interceptLinks, useQuery } from './router';
import { CLUSTER_PAGES, NAVIGATION, PAGES } from './routes';
import { type Session, SessionContext, useSession } from './session';
import './console.css';

function Navigation(): VNode {
  const current = PAGES[currentPath()].parent ?? currentPath();
  return (
    <nav class="pages" aria-label="Pages">
      {NAVIGATION.map((group) => (
        <ul key={group[0][0]}>
          {group.map(([path, title]) => (
            <li key={path}>
              <a href={path} aria-current={path === current ? 'page' : undefined}>
                {title}
              </a>
            </li>
          ))}
        </ul>
      ))}
    </nav>
  );
}

function Banner({ state: { data, error, loadedMs } }: { state: Loading<Session> }): VNode | null {
  if (!error) return null;
  const problem =
    error.status === 0 && data ? `Node ${data.node} is not responding.` : error.message;
  const isDenied = error.status === 401 || error.status === 403;
  return (
    <p class="banner" role="alert">
      {problem}
      {isDenied && ' Reload the page to log in.'}
      {data && ` Showing data from ${time(loadedMs)}.`}
    </p>
  );
}

/** Keeps the navigation usable if a page fails to render. */
function CurrentPage(): VNode {
  const [error] = useErrorBoundary(console.error);
  const { Component, parent = currentPath() } = PAGES[currentPath()];
  const { session } = useSession();
  // Empty lists would suggest that the data is lost.
  if (session?.refusal && !CLUSTER_PAGES.includes(parent)) {
    return (
      <Page title={new Map(NAVIGATION.flat()).get(parent) ?? ''}>
        <p class="empty">This page is available once the cluster serves clients.</p>
      </Page>
    );
  }
  return error ? <ErrorText error={error} /> : <Component />;
}

function Console(): VNode {
  const { name = '' } = useQuery();
  const state = useApi<Session>('session', {}, { isHeartbeat: true });
  const { data: session, error } = state;
  const main = useRef<HTMLElement>(null);
  const page = `${currentPath()}?${name}`;
  const previous = useRef(page);
  useEffect(() => {
    if (previous.current === page) return;
    previous.current = page;
    main.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [page]);
  const [logoutError, setLogoutError] = useState<Error>();
  const onLogoutError = ({ message }: Error): void => {
    setLogoutError(new Error(`The logout is incomplete: ${message}`));
    refresh();
  };
  if (error?.loginUrl) {
    return <LoginPage url={error.loginUrl} error={error.status === 401 ? logoutError : error} />;
  }
  return (
    <SessionContext.Provider value={{ session, isStale: error !== undefined }}>
      <header class={error && 'stale'}>
        <a class="skip" href="#content">
          Skip to content
        </a>
        <a class="brand" href="/">
          <img src="icon.svg" alt="" width="24" height="24" />
          Kontiki
        </a>
        <p class="health" role="status">
          {session?.health && !error && (
            <a href="/">
              <Badges notes={[session.health]} />
            </a>
          )}
        </p>
        <Navigation />
        {(session?.can_log_out || session?.has_password) && (
          <button type="button" class="logout" onClick={() => logOut(session).catch(onLogoutError)}>
            Log out
          </button>
        )}
      </header>
      <main ref={main} id="content" tabIndex={-1}>
        <Banner state={state} />
        <ErrorText error={logoutError} />
        <div class={error && 'stale'}>
          {session && <RoleNotice session={session} />}
          <CurrentPage key={page} />
        </div>
      </main>
      <footer>
        <p>
          {session && `Served by node ${session.node}, Kontiki ${session.version}. `}
          {`Times are in ${TIME_ZONE}. `}
          {session?.user && (
            <>
              Logged in as <Name name={session.user} />.{' '}
            </>
          )}
          {session?.write_refusal && `Read-only: ${session.write_refusal}.`}
        </p>
        <p>
          <a href="/metrics">Metrics</a> <a href="/readyz">Readiness</a>
        </p>
      </footer>
    </SessionContext.Provider>
  );
}

document.addEventListener('keydown', (event) => {
  const isTyping =
    event.target instanceof Element && event.target.matches('input, textarea, select');
  const search = document.querySelector<HTMLElement>('[type=search]');
  if (event.key !== '/' || isTyping || event.ctrlKey || event.metaKey || !search) return;
  event.preventDefault();
  search.focus();
});
installRenderingRules();
interceptLinks((path) => Object.hasOwn(PAGES, path));
render(<Console />, document.getElementById('console') as HTMLElement);
