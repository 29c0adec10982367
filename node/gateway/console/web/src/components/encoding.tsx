// The fields that select how a typed message is encoded: see `encoding.rs`.

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useApi } from '../api';
import type { DestinationSchema } from '../generated/responses';
import { Field } from './action';
import { Name } from './text';

function Subject({
  part,
  schema,
}: {
  part: string;
  schema?: DestinationSchema | null;
}): VNode | null {
  if (!schema) return null;
  const { subject, version, format } = schema;
  return (
    <>
      {part}: <Name name={subject} />, version {version} (
      {format === 'Json' ? 'JSON Schema' : format}).{' '}
    </>
  );
}

/** Without a `destination`, as for an exchange, the schema is known only when sending. */
export function EncodingFields({ destination }: { destination?: string }): VNode | null {
  const path = destination ? 'form/schemas' : null;
  const { data } = useApi<Record<'key' | 'value', DestinationSchema | null>>(
    path,
    { name: destination },
    { intervalMs: 0 },
  );
  const [encoding, setEncoding] = useState('auto');
  const { key, value } = data ?? {};
  if (destination && !key && !value) return null;
  const isPlain = value?.is_automatic === false;
  const hint = (
    <>
      <Subject part="Value" schema={value} />
      <Subject part="Key" schema={key} />A schema takes JSON. A file is sent unchanged.
    </>
  );
  return (
    <>
      <Field label="Encoding" hint={hint}>
        <select name="encoding" onChange={(event) => setEncoding(event.currentTarget.value)}>
          <option value="auto">
            {isPlain
              ? 'Plain JSON, validated'
              : `With the schema${destination ? '' : ' of the destination, if any'}`}
          </option>
          {isPlain && <option value="schema">JSON with the schema id</option>}
          <option value="none">None: send as typed</option>
        </select>
      </Field>
      {encoding !== 'none' && value?.format === 'Protobuf' && (
        <Field label="Message type">
          <input name="message_type" autocomplete="off" placeholder="The first of the schema" />
        </Field>
      )}
    </>
  );
}
