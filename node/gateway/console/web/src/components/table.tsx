// Tables, and lists that the node searches, sorts and paginates.

import type { ComponentChildren, VNode } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { useApi } from '../api';
import { count, UNKNOWN } from '../format';
import type { ListPage } from '../generated/responses';
import { hrefWith, navigate, type Params, useQuery } from '../router';
import { enteredName } from './content';
import { Loaded } from './page';
import { Unresponsive } from './text';

const DEBOUNCE_MS = 200;

export interface Column<T> {
  title: string;
  cell: (row: T) => ComponentChildren;
  isNumber?: boolean;
  /** The value of the query parameter `sort` for the first click, such as `-available`. */
  sort?: string;
  hint?: string;
  /** Makes the column optional: it is shown if a row needs it, or if the list is sorted by it. */
  isNeededBy?: (row: T) => boolean;
}

interface TableProps<T> {
  /** The accessible name, unique on the page. */
  label: string;
  /** The first column names the row. */
  columns: Column<T>[];
  rows: T[];
  rowKey: (row: T) => string | number;
  /** The text that replaces a table without rows. */
  empty: ComponentChildren;
}

const field = (sort: string): string => sort.replace(/^-/, '');

function Head<T>({ column }: { column: Column<T> }): VNode {
  const { title, sort, hint, isNumber } = column;
  const { sort: now = 'name' } = useQuery();
  const by = field(now);
  const isSorted = sort !== undefined && field(sort) === by;
  const [order, reversed] =
    now === by ? (['ascending', `-${by}`] as const) : (['descending', by] as const);
  const target = hrefWith({ sort: isSorted ? reversed : sort, page: null });
  return (
    <th
      scope="col"
      class={isNumber ? 'number' : undefined}
      title={hint}
      aria-sort={isSorted ? order : undefined}
    >
      {sort ? <a href={target}>{title}</a> : title}
    </th>
  );
}

function Cell<T>({ column, row }: { column: Column<T>; row: T }): VNode {
  const value = column.cell(row);
  const isMuted = value === UNKNOWN || value === '0' || value === '0 B';
  return <td class={`${column.isNumber ? 'number' : ''} ${isMuted ? 'muted' : ''}`}>{value}</td>;
}

export function Table<T>({ label, columns: all, rows, rowKey, empty }: TableProps<T>): VNode {
  const { sort: now = 'name' } = useQuery();
  if (rows.length === 0) return <p class="empty">{empty}</p>;
  const columns = all.filter(
    ({ isNeededBy, sort }) =>
      !isNeededBy || rows.some(isNeededBy) || (sort && field(sort) === field(now)),
  );
  const [first, ...others] = columns;
  return (
    // A region that scrolls must be reachable with the keyboard.
    <section class="table" aria-label={label} tabIndex={0}>
      <table>
        <thead>
          <tr>
            {columns.map((column) => (
              <Head key={column.title} column={column} />
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={rowKey(row)}>
              <th scope="row">{first.cell(row)}</th>
              {others.map((column) => (
                <Cell key={column.title} column={column} row={row} />
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}

/** A search field that is bound to the query parameter `search`. */
export function Search({
  label,
  children,
}: {
  label: string;
  children?: ComponentChildren;
}): VNode {
  const { search = '' } = useQuery();
  const input = useRef<HTMLInputElement>(null);
  const timer = useRef(0);
  // Layout effects run before the next key or timer. So this one never replaces newer typing, and a
  // pending search never changes the URL of the next page.
  useLayoutEffect(() => {
    if (input.current && input.current.value !== search) input.current.value = search;
    return () => clearTimeout(timer.current);
  }, [search]);
  const apply = (): void =>
    navigate(hrefWith({ search: input.current?.value, page: null }), { replace: true });
  const onInput = (): void => {
    clearTimeout(timer.current);
    timer.current = setTimeout(apply, DEBOUNCE_MS);
  };
  return (
    <div class="toolbar">
      <input ref={input} type="search" aria-label={label} placeholder={label} onInput={onInput} />
      {children}
    </div>
  );
}

export function Pager({ page, pages }: { page: number; pages: number }): VNode | null {
  if (pages < 2) return null;
  const link = (to: number, text: string): VNode =>
    to >= 1 && to <= pages ? <a href={hrefWith({ page: to })}>{text}</a> : <span>{text}</span>;
  return (
    <nav class="pager" aria-label="Pages of the list">
      {link(page - 1, 'Previous')}
      <span>
        Page {count(page)} of {count(pages)}
      </span>
      {link(page + 1, 'Next')}
    </nav>
  );
}

/** Some lists also name the nodes that did not respond. */
type ListResponse<T> = ListPage<T> & { silent?: number[] };

interface ListProps<T, Extra> extends Omit<TableProps<T>, 'rows'> {
  /** The route under `/api/`. */
  path: string;
  params?: Params;
  /** Milliseconds between requests, for a costly route. */
  intervalMs?: number;
  /** Renders the response's other fields above the list. */
  header?: (response: Extra) => ComponentChildren;
}

/** A searchable list. It uses the query parameters `search`, `sort`, `page` and `size`. */
export function List<T, Extra = unknown>(props: ListProps<T, Extra>): VNode {
  const { path, params, intervalMs, empty, header, ...table } = props;
  const { search, sort, page, size } = useQuery();
  const query = { ...params, search: search && enteredName(search), sort, page, size };
  const state = useApi<ListResponse<T> & Extra>(path, query, { intervalMs, keepsData: true });
  const { found, total } = state.data ?? {};
  return (
    <>
      {state.data && header?.(state.data)}
      <Search label={`Search ${table.label.toLowerCase()}`}>
        <p class="hint" role="status">
          {state.data &&
            (found === total ? `${count(total)} in total` : `${count(found)} of ${count(total)}`)}
        </p>
      </Search>
      <Loaded state={state}>
        {(list) => (
          <>
            <Unresponsive nodes={list.silent} />
            <Table
              {...table}
              rows={list.rows}
              empty={list.total > 0 ? 'Nothing matches.' : empty}
            />
            <Pager page={list.page} pages={list.pages} />
          </>
        )}
      </Loaded>
    </>
  );
}
