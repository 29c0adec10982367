// The dialog that creates a queue.

import type { VNode } from 'preact';
import { post } from '../../api';
import { Action, Field, type Values } from '../../components/action';
import { href, navigate } from '../../router';

function parseSettings(text: string): Record<string, string> {
  const lines = text.split(/\r?\n/).filter((line) => line.trim() !== '');
  const pairs = lines.map((line) => {
    const at = line.indexOf('=');
    if (at < 1) throw new Error(`The setting ${JSON.stringify(line)} is not name=value.`);
    return [line.slice(0, at).trim(), line.slice(at + 1).trim()];
  });
  return Object.fromEntries(pairs);
}

async function create({ name, others, ...common }: Values): Promise<undefined> {
  const given = Object.entries(common).filter(([, value]) => value !== '');
  const settings = { ...parseSettings(others), ...Object.fromEntries(given) };
  await post('queue/create', { name, settings });
  navigate(href('/queue', { name }));
}

export function CreateQueue(): VNode {
  return (
    <Action label="Create queue" confirm="Create" onSubmit={create}>
      <Field label="Name">
        <input name="name" required autocomplete="off" />
      </Field>
      <Field label="Dead-letter queue" hint="Without one, rejected messages are dropped.">
        <input name="dead_letter" autocomplete="off" />
      </Field>
      <Field label="Maximum attempts" hint="A message is dead-lettered after its last attempt.">
        <input name="attempts_max" type="number" min={1} placeholder="unlimited" />
      </Field>
      <label>
        <input name="fifo" type="checkbox" value="true" /> FIFO: deliver each group in order. This
        cannot be changed later.
      </label>
      <Field label="Other settings" hint="One name=value per line, such as lease_ms=5min.">
        <textarea name="others" rows={2} spellcheck={false} />
      </Field>
    </Action>
  );
}
