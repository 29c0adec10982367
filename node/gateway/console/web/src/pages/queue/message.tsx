// One message in full. The query parameter `id` opens it.

import type { VNode } from 'preact';
import { useApi } from '../../api';
import { CloseButton, Dialog } from '../../components/action';
import { ContentView, Headers, Preview } from '../../components/message';
import { Loaded } from '../../components/page';
import { Facts, Name } from '../../components/text';
import { count, time } from '../../format';
import type { Message, MessageDetail } from '../../generated/responses';
import { href, hrefWith, navigate } from '../../router';
import { reasonText, stateText } from './model';

function MessageFacts({ message }: { message: Message }): VNode {
  const { reason, origin, error, state, until_ms, key, group, deliveries, failures } = message;
  // The counts start again in a dead-letter queue, where 0 would suggest that nothing failed.
  const hasCounts = !reason || deliveries > 0;
  return (
    <Facts
      facts={[
        ['Reason', reason ? reasonText(reason) : undefined],
        ['Error', error ? <Name name={error} /> : undefined],
        ['Origin', origin ? <Name name={origin} page="/queue" /> : undefined],
        ['State', until_ms ? `${state} until ${time(until_ms)}` : stateText(message)],
        ['Stored', time(message.sent_ms)],
        ['Deliveries', hasCounts ? `${count(deliveries)} (${count(failures)} failed)` : undefined],
        ['Offset', message.offset],
        ['Key', key ? <Preview content={key} /> : undefined],
        ['Group', group ? <Name name={group} /> : undefined],
        ['Priority', message.priority || undefined],
      ]}
    />
  );
}

export function MessageDialog({ name, id }: { name: string; id: string }): VNode {
  const state = useApi<MessageDetail>('queue/message', { name, id }, { intervalMs: 0 });
  const close = (): void => navigate(hrefWith({ id: null }), { replace: true });
  return (
    <Dialog title={`Message ${id}`} onClose={close}>
      <div class="toolbar">
        <CloseButton />
        <a href={href('/messages', { id })}>History of this message</a>
      </div>
      <Loaded state={state}>
        {({ message, headers }) => (
          <>
            <MessageFacts message={message} />
            <h3 class="queue-part">Body</h3>
            <ContentView
              content={message.body}
              label="Body"
              download={href('/api/queue/body', { name, id })}
              fileName={`message-${id}`}
            />
            <h3 class="queue-part">Headers</h3>
            <Headers headers={headers} />
          </>
        )}
      </Loaded>
    </Dialog>
  );
}
