// A transaction's state and holdings, as the list and the details show them.

import type { VNode } from 'preact';
import { Name } from '../../components/text';
import { plural } from '../../format';
import type { Holdings, Note, Transaction } from '../../generated/responses';
import './transactions.css';

/** For each kind of holding: its item, the page of its object, and its effect on others. */
export const KINDS = {
  partitions: ['partition', '/topic', 'Consumers with read_committed cannot read past it.'],
  leases: ['pinned lease', '/queue', 'These messages are not redelivered, expired or purged.'],
  offsets: ['pending offset', '/group', 'A new owner of these partitions waits.'],
  messages: ['staged message', '/queue', "They count toward the queue's limits."],
  records: ['staged record', '/topic', 'Nothing; they are invisible until the commit.'],
};

export const kindOf = ({ is_kafka }: Transaction): string =>
  is_kafka ? 'Kafka transaction' : 'Unit of work';

export const isComplete = ({ state }: Transaction): boolean =>
  state === 'committed' || state === 'aborted';

export function stateNote(transaction: Transaction): Note {
  const isStalled = transaction.is_stalled;
  return { level: isStalled ? 'warning' : 'notice', text: transaction.state };
}

/** Lists the first `limit` holdings, such as "2 staged messages in jobs". */
export function HoldingList({ holdings, limit }: { holdings: Holdings; limit: number }): VNode {
  const { rows, omitted, unavailable } = holdings;
  const more = omitted + Math.max(rows.length - limit, 0);
  return (
    <ul class="transactions-holdings">
      {rows.slice(0, limit).map(({ kind, name, count }) => (
        <li key={`${kind} ${name}`}>
          {plural(count, KINDS[kind][0])} in <Name name={name} page={KINDS[kind][1]} />
        </li>
      ))}
      {more > 0 && <li>writes to {plural(more, 'other object')}</li>}
      {unavailable.length > 0 && <li>unknown writes on shard {unavailable.join(', ')}</li>}
    </ul>
  );
}
