// The changes to an exchange: publish, bind, unbind and delete.

import type { VNode } from 'preact';
import { post } from '../../api';
import { Action, Field, type Values } from '../../components/action';
import { MessageFields, newContent } from '../../components/compose';
import { Facts, Name } from '../../components/text';
import { plural } from '../../format';
import type { Binding, Exchange } from '../../generated/responses';
import { href, navigate } from '../../router';
import { baseKind } from './graph';

interface Props {
  exchange: Exchange;
  isAllowed: boolean;
}

/** The meaning of a binding's key. Other types of exchanges ignore it. */
const KEY_HINTS: Record<string, string | undefined> = {
  direct: 'Must equal the routing key.',
  topic: 'A pattern: * matches one word, # zero or more.',
  'consistent-hash': 'The weight, from 1 to 1,000.',
};

export function Publish({
  exchange: { name },
  isAllowed,
  routingKey,
}: Props & { routingKey?: string }): VNode {
  const publish = async (values: Values, form: HTMLFormElement): Promise<VNode> => {
    const input = {
      name,
      routing_key: values.routing_key,
      message: await newContent(values, form),
    };
    const { copies, ids } = await post<{ copies: number; ids: string[] }>(
      'exchange/publish',
      input,
    );
    if (copies === 0) return <p class="caution">The message was unroutable and was dropped.</p>;
    return (
      <>
        <p>Stored in {plural(copies, 'destination')}:</p>
        <ul class="exchange-ids">
          {ids.map((id) => (
            <li key={id}>
              <a href={href('/messages', { id })}>Message {id}</a>
            </li>
          ))}
          {copies > ids.length && <li>{plural(copies - ids.length, 'other')}</li>}
        </ul>
      </>
    );
  };
  return (
    <Action label="Publish a message" confirm="Publish" isAllowed={isAllowed} onSubmit={publish}>
      <Field label="Routing key">
        <input name="routing_key" defaultValue={routingKey} autocomplete="off" />
      </Field>
      <MessageFields />
    </Action>
  );
}

export function Bind({ exchange, isAllowed }: Props): VNode {
  const kind = baseKind(exchange);
  // A name without this prefix would be that of another virtual host's queue.
  const hostPrefix = exchange.name.match(/^vhost:[^:]*:/)?.[0];
  const bind = async (values: Values): Promise<string | undefined> => {
    const { created } = await post<{ created: boolean }>('exchange/bind', {
      source: exchange.name,
      to: { kind: values.kind, name: values.name },
      key: values.key,
      is_nats: 'is_nats' in values,
      arguments: values.arguments,
      filter: values.filter.trim() || null,
      filter_kind: values.filter_kind,
    });
    return created ? undefined : 'This binding already exists.';
  };
  return (
    <Action label="Add binding" confirm="Bind" isAllowed={isAllowed} onSubmit={bind}>
      <Field label="Destination type">
        <select name="kind">
          <option>queue</option>
          <option>exchange</option>
          <option>topic</option>
        </select>
      </Field>
      <Field label="Destination name">
        <input name="name" defaultValue={hostPrefix} required autocomplete="off" />
      </Field>
      {KEY_HINTS[kind] && (
        <Field label="Binding key" hint={KEY_HINTS[kind]}>
          <input name="key" autocomplete="off" />
        </Field>
      )}
      {kind === 'topic' && (
        <label>
          <input name="is_nats" type="checkbox" /> NATS syntax: a final &gt; matches one or more
          words
        </label>
      )}
      {kind === 'headers' && (
        <Field label="Arguments" hint="One name=value per line. With x-match=any, one must match.">
          <textarea name="arguments" rows={3} spellcheck={false} />
        </Field>
      )}
      <Field label="Filter" hint="Optional, such as body.price > 100.">
        <textarea name="filter" rows={2} spellcheck={false} />
      </Field>
      <Field label="Filter language">
        <select name="filter_kind">
          <option value="cel">CEL</option>
          <option value="policy_on_headers">SNS filter policy on the headers</option>
          <option value="policy_on_body">SNS filter policy on the body</option>
        </select>
      </Field>
    </Action>
  );
}

export function Unbind({ binding, from }: { binding: Binding; from?: Exchange }): VNode {
  const { id, source, to, key, filter } = binding;
  const unbind = async (): Promise<undefined> => {
    await post('exchange/unbind', { source, id });
  };
  return (
    <Action label="Unbind" isAllowed={binding.can_unbind} isDestructive onSubmit={unbind}>
      <p>
        Exchange <Name name={source} /> will stop routing to {to.kind} <Name name={to.name} /> by
        this binding. Stored messages are kept.
      </p>
      <Facts
        facts={[
          ['Key', key || undefined],
          ['Arguments', binding.arguments || undefined],
          ['Filter', filter ?? undefined],
        ]}
      />
      {from?.bindings === 1 && from.options.includes('auto-delete') && (
        <p class="caution">This is its last binding, so the exchange is deleted too.</p>
      )}
    </Action>
  );
}

export function Delete({ exchange: { name, bindings }, isAllowed }: Props): VNode {
  const remove = async (): Promise<undefined> => {
    await post('exchange/delete', { name });
    navigate('/exchanges');
  };
  return (
    <Action
      label="Delete exchange"
      title="Delete exchange"
      isAllowed={isAllowed}
      isDestructive
      typeName={name}
      onSubmit={remove}
    >
      <p>
        This deletes the exchange, its {plural(bindings, 'binding')} and all bindings to it.
        Publishing to it will fail. Queues keep their messages.
      </p>
    </Action>
  );
}
