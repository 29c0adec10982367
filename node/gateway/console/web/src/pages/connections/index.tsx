// The client connections of all protocols, on all nodes.

import type { VNode } from 'preact';
import { useApi } from '../../api';
import { Contents, Loaded, Page } from '../../components/page';
import { Pager, Search, Table } from '../../components/table';
import { Name, Unresponsive } from '../../components/text';
import { count } from '../../format';
import type { ConnectionsView } from '../../generated/responses';
import { hrefWith, useQuery } from '../../router';
import { columns, protocolName } from './columns';
import './connections.css';

function Protocols({ view }: { view: ConnectionsView }): VNode {
  const { protocol: current = '' } = useQuery();
  const counts = { ...(current && { [current]: 0 }), ...view.protocols };
  const all: [string, number][] = [['', view.total], ...Object.entries(counts).sort()];
  return (
    <nav class="connections-protocols" aria-label="Protocols">
      {all.map(([protocol, connections]) => (
        <a
          key={protocol}
          href={hrefWith({ protocol, page: null })}
          aria-current={protocol === current ? 'true' : undefined}
        >
          <span>{protocol ? protocolName(protocol) : 'All'}</span> <b>{count(connections)}</b>
        </a>
      ))}
    </nav>
  );
}

function Connections(): VNode {
  const { user, protocol, search, sort, page, size } = useQuery();
  const query = { user, protocol, search, sort, page, size };
  const state = useApi<ConnectionsView>('connections', query, { keepsData: true });
  return (
    <Loaded state={state}>
      {(view) => (
        <>
          {!view.can.see_all && (
            <p class="hint">
              These are your own connections. Administrators and users with the role{' '}
              <code>monitoring</code> see all.
            </p>
          )}
          {user && (
            <p>
              Connections of <Name name={user} />.{' '}
              <a href={hrefWith({ user: null, page: null })}>Show all users</a>
            </p>
          )}
          <Unresponsive nodes={view.silent} />
          <Protocols view={view} />
          <Search label="Search address, user or client">
            <p class="hint" role="status">
              {view.found < view.total && `${count(view.found)} of ${count(view.total)}`}
            </p>
          </Search>
          <Table
            label="Connections"
            columns={columns(view.can.close)}
            rows={view.rows}
            rowKey={(row) => `${row.node}-${row.id}`}
            empty={view.total > 0 ? 'Nothing matches.' : 'No connections.'}
          />
          <Pager page={view.page} pages={view.pages} />
          {view.found > view.rows_max && (
            <p class="hint">
              The pages contain the first {count(view.rows_max)} connections. Search or sort to see
              others.
            </p>
          )}
        </>
      )}
    </Loaded>
  );
}

export function ConnectionsPage(): VNode {
  return (
    <Page title="Connections">
      <Contents>
        <Connections />
      </Contents>
    </Page>
  );
}
