// The bindings of the diagram as a table, and the bindings that both leave out.

import type { VNode } from 'preact';
import { OWNER } from '../../components/owner';
import { type Column, Table } from '../../components/table';
import { Badges, Name } from '../../components/text';
import { count, plural } from '../../format';
import type { Binding, Graph } from '../../generated/responses';
import { Unbind } from './actions';
import { findExchange } from './graph';

const EXAMPLES_MAX = 5;

const COLUMNS: Column<Binding>[] = [
  {
    title: 'To',
    cell: ({ to, is_suspended }) => (
      <>
        <span class="kind">{to.kind}</span> <Name name={to.name} page={`/${to.kind}`} />
        {is_suspended && <Badges notes={[{ level: 'warning', text: 'queue was deleted' }]} />}
      </>
    ),
  },
  { title: 'From', cell: ({ source }) => <Name name={source} page="/exchange" /> },
  {
    title: 'Key',
    cell: ({ key, is_nats }) => (
      <>
        <Name name={key} />
        {is_nats && <Badges notes={[{ level: 'plain', text: '(NATS)' }]} />}
      </>
    ),
  },
  { title: 'Arguments', cell: (binding) => <Name name={binding.arguments} /> },
  { title: 'Filter', cell: ({ filter }) => <Name name={filter ?? ''} /> },
  OWNER,
];

interface Props {
  name: string;
  graph: Graph;
  isSearching: boolean;
}

export function Bindings({ graph, isSearching }: Omit<Props, 'name'>): VNode {
  const action: Column<Binding> = {
    title: 'Action',
    cell: (binding) => <Unbind binding={binding} from={findExchange(graph, binding.source)} />,
  };
  return (
    <Table
      label="Bindings"
      columns={[...COLUMNS, action]}
      rows={graph.bindings}
      rowKey={(binding) => binding.id}
      empty={isSearching ? 'Nothing matches.' : 'No bindings to show. Add one to route messages.'}
    />
  );
}

export function Omissions({ name, graph, isSearching }: Props): VNode {
  const shown = (source: string): number =>
    graph.bindings.filter((binding) => binding.source === source).length;
  const partial = graph.exchanges.filter((exchange) => shown(exchange.name) < exchange.bindings);
  const own = partial.find((exchange) => exchange.name === name);
  const others = partial.filter((exchange) => exchange !== own);
  return (
    <div role="status">
      {own && (
        <p class="hint">
          Showing {count(shown(name))} of this exchange's {plural(own.bindings, 'binding')}.
          {!isSearching && ' Search for the others; only those that you may describe are shown.'}
        </p>
      )}
      {others.length > 0 && (
        <p class="hint">
          Further bindings are on the pages of{' '}
          {others.slice(0, EXAMPLES_MAX).map((exchange, at) => (
            <span key={exchange.name}>
              {at > 0 && ', '}
              <Name name={exchange.name} page="/exchange" />
            </span>
          ))}
          {others.length > EXAMPLES_MAX && ` and ${plural(others.length - EXAMPLES_MAX, 'other')}`}.
        </p>
      )}
      {graph.has_more_sources && <p class="hint">More exchanges route here. Search for them.</p>}
      {graph.is_search_incomplete && (
        <p class="caution">
          There are too many bindings to search them all. List them with{' '}
          <code>kontiki exchange bindings</code>.
        </p>
      )}
    </div>
  );
}
