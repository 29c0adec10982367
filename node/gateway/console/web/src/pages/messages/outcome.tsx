// The answer to "where is it now?".

import type { VNode } from 'preact';
import { Badges, Name } from '../../components/text';
import { time } from '../../format';
import type { FoundMessage, Note } from '../../generated/responses';
import { isDeparture, STEPS } from './report';

const STATES: Record<FoundMessage['state'], [title: string, text: string]> = {
  available: ['Waiting', 'for a consumer in queue'],
  kept: ['Kept', 'as a dead letter in queue'],
  scheduled: ['Scheduled', 'for a later delivery in queue'],
  leased: ['Being processed', 'by a consumer of queue'],
  moving: ['Moving', 'out of queue'],
  removed: ['Removed', 'from queue'],
};

/** Returns the messages at which the history ends. An exchange can make several copies. */
function endsOf(messages: FoundMessage[]): FoundMessage[] {
  const hasContinued = (message: FoundMessage, at: number): boolean => {
    if (message.state !== 'removed') return false;
    const last = message.steps.at(-1);
    if (last && message.is_tracked && !isDeparture(last)) return false;
    return messages.slice(at + 1).some(({ steps: [first] }) => {
      if (first?.kind !== 'stored') return false;
      return first.other_queue === message.queue;
    });
  };
  const ends = messages.filter((message, at) => !hasContinued(message, at));
  return ends.sort(
    (one, other) => Number(one.state === 'removed') - Number(other.state === 'removed'),
  );
}

function describe({ state, steps, is_tracked }: FoundMessage): [Note, string] {
  const last = steps.at(-1);
  if (state === 'removed' && is_tracked && last) {
    const [text, level] = STEPS[last.kind];
    return [{ level, text }, last.kind === 'acknowledged' ? 'in queue' : 'from queue'];
  }
  const [text, rest] = STATES[state];
  return [{ level: 'notice', text }, rest];
}

export function Outcome({ messages }: { messages: FoundMessage[] }): VNode {
  return (
    <ul class="messages-outcome card" aria-label="Current state">
      {endsOf(messages).map((message) => {
        const [note, text] = describe(message);
        const last = message.is_tracked ? message.steps.at(-1) : undefined;
        return (
          <li key={message.id}>
            <Badges notes={[note]} /> {text} <Name name={message.queue} page="/queue" />
            {last?.time_ms && <span class="hint"> Last step: {time(last.time_ms)}</span>}
          </li>
        );
      })}
    </ul>
  );
}
