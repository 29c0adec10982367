// One exchange: where it routes messages, and where a given message would go.

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useApi } from '../../api';
import { Owner } from '../../components/owner';
import { Loaded, Page, Section } from '../../components/page';
import { Search } from '../../components/table';
import { ErrorText, Name } from '../../components/text';
import type { Exchange, Graph, Note, Path } from '../../generated/responses';
import { useQuery } from '../../router';
import { Bind, Delete, Publish } from './actions';
import { Bindings, Omissions } from './bindings';
import { Diagram } from './diagram';
import { baseKind, findExchange, KINDS } from './graph';
import { type Trial, TrialForm, TrialResult } from './trial';
import './exchange.css';

/** Bindings rarely change, and a request can examine many. */
const INTERVAL_MS = 10_000;

function Summary({ exchange, graph }: { exchange: Exchange; graph: Graph }): VNode {
  const { alternate, options } = exchange;
  return (
    <>
      <p class="hint">
        Routes to {KINDS[baseKind(exchange)]}.
        {alternate !== null && (
          <>
            {' '}
            If none matches, the message goes to <Name name={alternate} page="/exchange" />.
          </>
        )}
        {options.includes('internal') && ' Clients cannot publish to it directly.'}
      </p>
      {alternate !== null && !findExchange(graph, alternate) && (
        <p class="caution">The alternate exchange does not exist, or you may not describe it.</p>
      )}
    </>
  );
}

interface RoutingProps {
  name: string;
  graph: Graph;
  message?: Trial;
  onTry: (message?: Trial) => void;
}

function Routing({ name, graph, message, onTry }: RoutingProps): VNode {
  const { search } = useQuery();
  const isActive = message !== undefined;
  const options = { intervalMs: INTERVAL_MS, hasContents: true };
  const trial = useApi<Path>(isActive ? 'exchange/route' : null, { name, ...message }, options);
  const isSearching = Boolean(search);
  return (
    <>
      <Section title="Where would a message go?">
        <TrialForm isActive={isActive} onChange={onTry} />
        <ErrorText error={trial.error} />
        <div role="status">
          {trial.data && <TrialResult graph={graph} path={trial.data} />}
          {isActive && !trial.data && !trial.error && <p class="hint loading">Routing…</p>}
        </div>
        <Diagram name={name} graph={graph} path={trial.data} />
        <Omissions name={name} graph={graph} isSearching={isSearching} />
      </Section>
      <Section title="Bindings">
        <Search label="Search bindings by name or key" />
        <Bindings graph={graph} isSearching={isSearching} />
      </Section>
    </>
  );
}

export function ExchangePage(): VNode {
  const { name = '', search } = useQuery();
  const options = { intervalMs: search ? 0 : INTERVAL_MS, keepsData: true };
  const state = useApi<Graph>('exchange', { name, search }, options);
  const [message, setMessage] = useState<Trial>();
  const exchange = state.data && findExchange(state.data, name);
  const can = state.data?.can;
  const texts = exchange ? [exchange.kind, ...exchange.options] : [];
  const notes = texts.map((text): Note => ({ level: 'notice', text }));
  const actions = exchange && can && (
    <>
      {!exchange.options.includes('internal') && (
        <Publish exchange={exchange} isAllowed={can.publish} routingKey={message?.key} />
      )}
      <Bind exchange={exchange} isAllowed={can.bind} />
      <Delete exchange={exchange} isAllowed={can.delete} />
    </>
  );
  return (
    <Page kind="Exchange" title={name} notes={notes} actions={actions}>
      <Loaded state={state}>
        {(graph) => (
          <>
            <Owner owner={graph.owner} />
            {exchange && <Summary exchange={exchange} graph={graph} />}
            <Routing name={name} graph={graph} message={message} onTry={setMessage} />
          </>
        )}
      </Loaded>
    </Page>
  );
}
