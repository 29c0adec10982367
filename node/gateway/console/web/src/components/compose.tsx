// The fields of a message to send.

import type { VNode } from 'preact';
import { bytes } from '../format';
import { Field, type Values } from './action';
import { enteredName } from './content';
import { EncodingFields } from './encoding';

/** The largest message that any topic or queue accepts. */
const FILE_BYTES_MAX = 16 << 20;

interface MessageFieldsProps {
  /** The topic or queue whose schema applies. */
  destination?: string;
  /** The label of the value. */
  label?: string;
  /** Whether the value may be null, as in a topic. */
  allowsTombstone?: boolean;
}

/** Fields named `value`, `file`, `key`, `headers` and `tombstone`, for the form of an `Action`. */
export function MessageFields({
  destination,
  label = 'Body',
  allowsTombstone,
}: MessageFieldsProps): VNode {
  return (
    <>
      <Field label={label}>
        <textarea name="value" rows={6} spellcheck={false} />
      </Field>
      <EncodingFields destination={destination} />
      <Field label="File" hint={`Sent instead of text. At most ${bytes(FILE_BYTES_MAX)}.`}>
        <input name="file" type="file" />
      </Field>
      {allowsTombstone && (
        <label>
          <input name="tombstone" type="checkbox" /> Tombstone (null)
        </label>
      )}
      <Field label="Key">
        <input name="key" autocomplete="off" />
      </Field>
      <Field label="Headers" hint="One name=value per line.">
        <textarea name="headers" rows={2} spellcheck={false} />
      </Field>
    </>
  );
}

function parseHeaders(text: string): [string, string][] {
  const lines = text.split(/\r?\n/).filter((line) => line.trim() !== '');
  return lines.map((line) => {
    const at = line.indexOf('=');
    if (at < 1) throw new Error(`The header ${JSON.stringify(line)} is not name=value.`);
    return [line.slice(0, at).trim(), enteredName(line.slice(at + 1))];
  });
}

/** The browser encodes the file outside the page's thread. */
function base64(file: File): Promise<string> {
  if (file.size > FILE_BYTES_MAX) {
    throw new Error(`The file has ${file.size} bytes; the limit is ${FILE_BYTES_MAX}.`);
  }
  return new Promise((resolve, reject) => {
    const reader = new FileReader();
    reader.onload = () => resolve(String(reader.result).split(',')[1] ?? '');
    reader.onerror = () => reject(new Error('The file cannot be read. Choose it again.'));
    reader.readAsDataURL(file.slice());
  });
}

/** Returns the values of `MessageFields` as a `NewContent` of `encoding.rs`. */
export async function newContent(values: Values, form: HTMLFormElement): Promise<object> {
  const file = form.querySelector<HTMLInputElement>('[name=file]')?.files?.[0];
  const sources = [values.value && 'text', file && 'a file', values.tombstone && 'a tombstone'];
  const given = sources.filter(Boolean);
  if (given.length > 1) throw new Error(`Send either ${given.join(' or ')}.`);
  const common = {
    key: values.key || null,
    headers: parseHeaders(values.headers ?? ''),
    encoding: values.encoding ?? 'auto',
    message_type: values.message_type || null,
  };
  if (file) return { ...common, value_base64: await base64(file) };
  return { ...common, value: values.tombstone ? null : (values.value ?? '') };
}
