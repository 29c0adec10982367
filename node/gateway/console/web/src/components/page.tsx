// The structure of a page: its heading, sections, tabs and loading states.

import type { ComponentChildren, VNode } from 'preact';
import { useEffect } from 'preact/hooks';
import type { Loading } from '../api';
import type { Note } from '../generated/responses';
import { currentPath, href, useQuery } from '../router';
import { useSession } from '../session';
import { visibleName } from './content';
import { Badges, ErrorText } from './text';

interface PageProps {
  title: string;
  /** The kind of object that the title names, such as "Queue". */
  kind?: string;
  notes?: Note[];
  actions?: ComponentChildren;
  children: ComponentChildren;
}

export function Page({ title, kind, notes = [], actions, children }: PageProps): VNode {
  const { session, isStale } = useSession();
  const health = session?.health;
  const problem = health && !['good', 'notice'].includes(health.level) ? health.text : '';
  const warning = isStale ? 'Out of date' : problem;
  useEffect(() => {
    document.title = [warning, visibleName(title), 'Kontiki'].filter(Boolean).join(' - ');
  }, [warning, title]);
  return (
    <>
      <div class="heading">
        <h1>
          {kind && <span class="kind">{kind} </span>}
          <bdi>{visibleName(title)}</bdi>
        </h1>
        <Badges notes={notes} />
        {actions && <div class="actions">{actions}</div>}
      </div>
      {children}
    </>
  );
}

interface SectionProps {
  title: string;
  actions?: ComponentChildren;
  children: ComponentChildren;
}

export function Section({ title, actions, children }: SectionProps): VNode {
  return (
    <section>
      <div class="heading">
        <h2>{title}</h2>
        {actions && <div class="actions">{actions}</div>}
      </div>
      {children}
    </section>
  );
}

interface LoadedProps<T> {
  state: Loading<T>;
  children: (data: T) => ComponentChildren;
}

/** Renders the data once it has arrived, and the error of the last request. */
export function Loaded<T>({ state: { data, error }, children }: LoadedProps<T>): VNode {
  const { isStale } = useSession();
  // The banner already says that the node is not responding.
  const isKnown = isStale && error?.status === 0;
  return (
    <>
      {!isKnown && <ErrorText error={error} />}
      {data !== undefined ? children(data) : !error && <p class="hint loading">Loading…</p>}
    </>
  );
}

/** Renders its children only if the console may show message contents. */
export function Contents({ children }: { children: ComponentChildren }): ComponentChildren {
  const { session } = useSession();
  if (!session) return null;
  return session.read_refusal ? <p class="caution">{session.read_refusal}</p> : children;
}

interface TabsProps {
  /** The tabs by the value of the query parameter `tab`. The first is the default. */
  tabs: Record<string, [label: string, render: () => ComponentChildren]>;
}

/** Links to the parts of a page. Of the query parameters, only `name` carries over. */
export function Tabs({ tabs }: TabsProps): VNode {
  const { tab = '', name } = useQuery();
  const ids = Object.keys(tabs);
  const current = ids.includes(tab) ? tab : ids[0];
  return (
    <>
      <nav class="tabs" aria-label="Sections">
        {ids.map((id) => (
          <a
            key={id}
            href={href(currentPath(), { name, tab: id })}
            aria-current={id === current ? 'page' : undefined}
          >
            {tabs[id][0]}
          </a>
        ))}
      </nav>
      <div key={current}>{tabs[current][1]()}</div>
    </>
  );
}
