// One transaction: what it holds and blocks, and its decision.

import type { VNode } from 'preact';
import { useApi } from '../../api';
import { Loaded, Page, Section } from '../../components/page';
import { type Column, Table } from '../../components/table';
import { Facts, Name } from '../../components/text';
import { age, plural, time } from '../../format';
import type { Holding, Holdings, Transaction } from '../../generated/responses';
import { Decisions } from './decisions';
import { isComplete, KINDS, kindOf, stateNote } from './transaction';

const EXPLANATIONS: Record<Transaction['state'], string> = {
  open: 'Its client can still add writes.',
  prepared: 'It waits for a commit or an abort, without a deadline.',
  committing: 'It is committed, but some shards have not applied its writes yet.',
  aborting: 'It is aborted, but some shards have not discarded its writes yet.',
  committed: 'All its writes have taken effect.',
  aborted: 'All its writes were discarded.',
};

const COLUMNS: Column<Holding>[] = [
  { title: 'Name', cell: ({ kind, name }) => <Name name={name} page={KINDS[kind][1]} /> },
  { title: 'Holds', cell: ({ kind, count }) => plural(count, KINDS[kind][0]) },
  { title: 'Effect on others', cell: ({ kind }) => KINDS[kind][2] },
];

function HoldingTable({ rows, omitted, unavailable }: Holdings): VNode {
  const isPartial = omitted > 0 || unavailable.length > 0;
  return (
    <Section title="Holdings">
      {unavailable.length > 0 && (
        <p class="caution">
          This list is incomplete: no response from <a href="/shards">shard</a>{' '}
          {unavailable.join(', ')}.
        </p>
      )}
      <Table
        label="Holdings"
        columns={COLUMNS}
        rows={rows}
        rowKey={({ kind, name }) => `${kind} ${name}`}
        empty={isPartial ? 'None can be shown.' : 'It holds no queue, topic or group.'}
      />
      {omitted > 0 && <p class="hint">It also writes to {plural(omitted, 'other object')}.</p>}
    </Section>
  );
}

function Summary({ transaction }: { transaction: Transaction }): VNode {
  const { id, name, is_kafka, state, started_ms, timeout, shards, holdings } = transaction;
  const key = name ? <Name name={name} /> : undefined;
  return (
    <>
      <p role="status">{EXPLANATIONS[state]}</p>
      <Facts
        facts={[
          ['Id', id],
          [is_kafka ? 'Transactional id' : 'Idempotency key', key],
          ['Started', `${time(started_ms)} (${age(transaction.age)} ago)`],
          ['Times out in', timeout === null ? undefined : age(timeout)],
          ['Shards', shards.join(', ')],
        ]}
      />
      {holdings && !isComplete(transaction) && <HoldingTable {...holdings} />}
    </>
  );
}

export function Details({ id }: { id: string }): VNode {
  const state = useApi<Transaction>('transaction', { id });
  const { data } = state;
  return (
    <Page
      kind={data ? kindOf(data) : 'Transaction'}
      title={data?.name || id}
      notes={data ? [stateNote(data)] : []}
      actions={data && <Decisions transaction={data} />}
    >
      <Loaded state={state}>{(transaction) => <Summary transaction={transaction} />}</Loaded>
      <p>
        <a href="/transactions">All transactions</a>
      </p>
    </Page>
  );
}
