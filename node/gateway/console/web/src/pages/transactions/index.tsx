// Unfinished units of work and Kafka transactions. The query parameter `id` selects one.

import type { VNode } from 'preact';
import { useApi } from '../../api';
import { Loaded, Page } from '../../components/page';
import { type Column, Search, Table } from '../../components/table';
import { Badges, Name } from '../../components/text';
import { age, count } from '../../format';
import type { Transaction, Unfinished } from '../../generated/responses';
import { href, useQuery } from '../../router';
import { Details } from './details';
import { HoldingList, kindOf, stateNote } from './transaction';

// The frame moves the focus to the new page when `name` changes.
const detailsOf = ({ id, name }: Transaction): string =>
  href('/transactions', { id, name: name || id });

const COLUMNS: Column<Transaction>[] = [
  {
    title: 'Name',
    hint: 'Idempotency key or transactional id',
    cell: (transaction) => (
      <a href={detailsOf(transaction)}>
        <Name name={transaction.name || transaction.id} />
      </a>
    ),
  },
  { title: 'State', cell: (transaction) => <Badges notes={[stateNote(transaction)]} /> },
  { title: 'Age', isNumber: true, cell: (transaction) => age(transaction.age) },
  {
    title: 'Times out in',
    isNumber: true,
    cell: ({ state, timeout }) => (state === 'prepared' ? 'never' : age(timeout)),
  },
  { title: 'Kind', cell: kindOf },
  {
    title: 'Holds',
    cell: (transaction) =>
      transaction.holdings ? (
        <HoldingList holdings={transaction.holdings} limit={3} />
      ) : (
        <a href={detailsOf(transaction)}>Show</a>
      ),
  },
];

function emptyText({ list, unavailable }: Unfinished): string {
  if (list.total > 0) return 'Nothing matches.';
  if (unavailable.length > 0) return 'The other shards have no unfinished transaction.';
  return 'No unfinished transactions found. Most finish within milliseconds.';
}

function Rows(unfinished: Unfinished): VNode {
  const { list, is_truncated, unavailable } = unfinished;
  return (
    <>
      {unavailable.length > 0 && (
        <p class="caution">
          This list is incomplete: no response from <a href="/shards">shard</a>{' '}
          {unavailable.join(', ')}.
        </p>
      )}
      {is_truncated && (
        <p class="caution">
          There are too many transactions to examine here. List all with{' '}
          <code>kontiki transaction list</code>.
        </p>
      )}
      <Table
        label="Transactions"
        columns={COLUMNS}
        rows={list.rows}
        rowKey={({ id }) => id}
        empty={emptyText(unfinished)}
      />
      {list.found > list.rows.length && (
        <p class="hint">
          These are the oldest {count(list.rows.length)} of {count(list.found)}. Search to find
          others.
        </p>
      )}
    </>
  );
}

function TransactionList(): VNode {
  const { search } = useQuery();
  const options = { intervalMs: 5_000, keepsData: true };
  const state = useApi<Unfinished>('transactions', { search }, options);
  return (
    <Page title="Transactions">
      <p class="hint">
        Unfinished units of work and Kafka transactions, oldest first. Open one to commit or abort
        it.
      </p>
      <Search label="Search transactions" />
      <Loaded state={state}>{(unfinished) => <Rows {...unfinished} />}</Loaded>
    </Page>
  );
}

export function TransactionsPage(): VNode {
  const { id } = useQuery();
  return id ? <Details id={id} /> : <TransactionList />;
}
