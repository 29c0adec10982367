// The history of a message, through all the queues that it has been in.

import type { VNode } from 'preact';
import { Name } from '../../components/text';
import { age, plural, rate, time } from '../../format';
import type { FoundMessage, MessageStep } from '../../generated/responses';
import { href } from '../../router';
import { STEPS } from './report';

function elapsed(ms: number): string {
  if (ms < 1_000) return `${ms} ms`;
  return ms < 120_000 ? `${rate(ms / 1_000)} s` : age(ms / 1_000);
}

function Time({ step: { time_ms }, startMs }: { step: MessageStep; startMs: number }): VNode {
  if (time_ms === null) return <span class="messages-time">Unknown time</span>;
  return (
    <span class="messages-time">
      <span>
        {time(time_ms)}.{String(time_ms % 1_000).padStart(3, '0')}
      </span>{' '}
      <span title="Time since the first step">+{elapsed(time_ms - startMs)}</span>
    </span>
  );
}

function StepItem({ step, startMs }: { step: MessageStep; startMs: number }): VNode {
  const { kind, consumer, other_queue, reason, error } = step;
  const [title, level] = STEPS[kind];
  return (
    <li class={level}>
      <Time step={step} startMs={startMs} />
      <div>
        <strong>{title}</strong>
        {consumer && (
          <>
            {' '}
            to <Name name={consumer} />
          </>
        )}
        {other_queue && (
          <>
            {kind === 'stored' ? ', from' : ' to'} queue <Name name={other_queue} page="/queue" />
          </>
        )}
        {reason && (
          <>
            {' '}
            (<Name name={reason} />)
          </>
        )}
        {error && <pre>{error}</pre>}
      </div>
    </li>
  );
}

function Stay({ message, startMs }: { message: FoundMessage; startMs: number }): VNode {
  const { queue, id, steps, steps_omitted } = message;
  return (
    <li class="card">
      <h3>
        <span class="kind">Queue</span> <Name name={queue} page="/queue" />{' '}
        <span class="kind">as message</span> <a href={href('/messages', { id })}>{id}</a>
      </h3>
      {steps.length > 0 && (
        <ol class="messages-steps">
          {steps.map((step, at) => (
            <StepItem key={at} step={step} startMs={startMs} />
          ))}
        </ol>
      )}
      {steps_omitted > 0 && (
        <p class="hint">
          {plural(steps_omitted, 'step')} between the first and the latest deliveries not kept.
        </p>
      )}
      {!message.is_tracked && (
        <p class="hint">
          No history was recorded; this is what the queue still knows. To record every step of later
          messages, set <code>track_ms</code> in the queue's settings, or run{' '}
          <code>kontiki queue alter QUEUE --set track_ms=7d</code>.
        </p>
      )}
    </li>
  );
}

export function Timeline({ messages }: { messages: FoundMessage[] }): VNode {
  const times = messages.flatMap(({ steps }) => steps.flatMap(({ time_ms }) => time_ms ?? []));
  const startMs = Math.min(...times);
  return (
    <ol class="messages-timeline" aria-label="Timeline">
      {messages.map((message) => (
        <Stay key={message.id} message={message} startMs={startMs} />
      ))}
    </ol>
  );
}
