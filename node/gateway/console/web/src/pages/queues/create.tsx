// The dialog that creates a queue.

import type { VNode } from 'preact';
import { post } from '../../api';
import { Action, Field, type Values } from '../../components/action';
import { SettingsFields, settingChanges } from '../../components/settings';
import { href, navigate } from '../../router';

async function create({ name, ...values }: Values): Promise<undefined> {
  const settings = settingChanges(values).set;
  await post('queue/create', { name, settings });
  navigate(href('/queue', { name }));
}

export function CreateQueue(): VNode {
  return (
    <Action label="Create queue" confirm="Create" onSubmit={create}>
      <Field label="Name">
        <input name="name" required autocomplete="off" />
      </Field>
      <SettingsFields kind="queue" />
    </Action>
  );
}
