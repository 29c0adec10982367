// The buttons that commit or abort a transaction.

import type { VNode } from 'preact';
import { post } from '../../api';
import { Action } from '../../components/action';
import type { Transaction } from '../../generated/responses';
import { HoldingList } from './transaction';

const HOLDINGS_SHOWN = 10;

export function Decisions({ transaction }: { transaction: Transaction }): VNode {
  const { id, state, is_kafka, holdings, can } = transaction;
  const decide = (decision: string) => async (): Promise<undefined> => {
    await post('transaction/decide', { id, decision });
  };
  const affected = holdings && <HoldingList holdings={holdings} limit={HOLDINGS_SHOWN} />;
  return (
    <>
      {state === 'prepared' && (
        <Action
          label="Commit"
          title="Commit this unit of work?"
          isAllowed={can.decide}
          onSubmit={decide('commit')}
        >
          <p>All its writes take effect. This cannot be undone.</p>
          {affected}
          <p class="caution">
            If it is part of a two-phase commit, check first that the other database has committed
            it.
          </p>
        </Action>
      )}
      {(state === 'prepared' || state === 'open') && (
        <Action
          label="Abort"
          title={is_kafka ? 'Abort this Kafka transaction?' : 'Abort this unit of work?'}
          isAllowed={can.decide}
          isDestructive
          onSubmit={decide('abort')}
        >
          <p>
            {is_kafka
              ? 'Its records and offsets are discarded, and its producer cannot commit it.'
              : 'Its writes are discarded, and its leases, offsets and key are freed.'}{' '}
            This cannot be undone.
          </p>
          {affected}
          {state === 'prepared' && (
            <p class="caution">
              If it is part of a two-phase commit, check first that the other database has not
              committed it, and no longer can.
            </p>
          )}
        </Action>
      )}
    </>
  );
}
