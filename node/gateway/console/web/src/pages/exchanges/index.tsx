// The list of exchanges.

import type { VNode } from 'preact';
import { Page } from '../../components/page';
import { type Column, List } from '../../components/table';
import { Name } from '../../components/text';
import { count } from '../../format';
import type { Exchange } from '../../generated/responses';
import { CreateExchange } from './create';

const COLUMNS: Column<Exchange>[] = [
  { title: 'Exchange', sort: 'name', cell: ({ name }) => <Name name={name} page="/exchange" /> },
  { title: 'Type', cell: ({ kind, options }) => [kind, ...options].join(', ') },
  {
    title: 'Alternate',
    hint: 'Receives the messages that match no binding',
    cell: ({ alternate }) => alternate && <Name name={alternate} page="/exchange" />,
  },
  { title: 'Bindings', sort: '-bindings', isNumber: true, cell: (row) => count(row.bindings) },
];

export function ExchangesPage(): VNode {
  return (
    <Page title="Exchanges" actions={<CreateExchange />}>
      <p class="hint">
        An exchange routes each message to the queues whose bindings match. Open one to see its
        bindings and try a routing key.
      </p>
      <List
        path="exchanges"
        intervalMs={10_000}
        label="Exchanges"
        columns={COLUMNS}
        rowKey={(exchange) => exchange.name}
        empty={
          <>
            No exchanges. Create one here, or with <code>kontiki exchange create NAME</code>.
            Built-in exchanges such as <Name name="amq.topic" page="/exchange" /> are listed once
            they have been bound.
          </>
        }
      />
    </Page>
  );
}
