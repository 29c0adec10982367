// The form that creates an exchange.

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { post } from '../../api';
import { Action, Field, type Values } from '../../components/action';
import { href, navigate } from '../../router';
import { KINDS } from '../exchange/graph';

const OPTIONS = [
  ['internal', 'Internal: only other exchanges can route to it'],
  ['auto_delete', 'Auto-delete: deleted with its last binding'],
  ['delayed', 'Delayed: applies the header x-delay'],
];

function Fields(): VNode {
  const [kind, setKind] = useState('direct');
  return (
    <>
      <Field label="Name">
        <input name="name" required autocomplete="off" />
      </Field>
      <Field label="Type" hint={`Routes to ${KINDS[kind]}.`}>
        <select name="kind" onChange={(event) => setKind(event.currentTarget.value)}>
          {Object.keys(KINDS).map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      </Field>
      {kind === 'consistent-hash' && (
        <Field label="Hash header" hint="Optional. Hashed instead of the routing key.">
          <input name="hash_header" autocomplete="off" />
        </Field>
      )}
      <Field label="Alternate exchange" hint="Optional. Receives messages that match no binding.">
        <input name="alternate" autocomplete="off" />
      </Field>
      {OPTIONS.map(([name, label]) => (
        <div key={name}>
          <label>
            <input name={name} type="checkbox" /> {label}
          </label>
        </div>
      ))}
    </>
  );
}

async function create(values: Values): Promise<undefined> {
  const { name, kind } = values;
  await post('exchange/create', {
    name,
    kind,
    hash_header: values.hash_header || null,
    alternate: values.alternate || null,
    ...Object.fromEntries(OPTIONS.map(([option]) => [option, option in values])),
  });
  navigate(href('/exchange', { name }));
}

export function CreateExchange(): VNode {
  return (
    <Action label="Create exchange" confirm="Create" onSubmit={create}>
      <Fields />
    </Action>
  );
}
