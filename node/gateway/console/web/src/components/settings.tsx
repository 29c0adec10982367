// The settings of a topic or queue: a table, and the fields that change them.

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { age, bytes, UNKNOWN } from '../format';
import { Field, type Values } from './action';
import { type Column, Table } from './table';
import { Badges, Name } from './text';
import './settings.css';

export interface Setting {
  name: string;
  value: string;
  is_default: boolean;
}

/** Returns a duration or size in a readable unit. */
function readable({ name, value }: Setting): string | undefined {
  const [isTime, isSize] = [/_ms(_|$)/.test(name), /_bytes(_|$)/.test(name)];
  if (value === '-1' && (isTime || isSize)) return 'no limit';
  if (!(Number(value) >= 1_000)) return undefined;
  if (isTime) return age(Number(value) / 1_000);
  return isSize ? bytes(Number(value)) : undefined;
}

const COLUMNS: Column<Setting>[] = [
  { title: 'Setting', cell: (setting) => setting.name },
  {
    title: 'Value',
    cell: (setting) => (
      <>
        <Name name={setting.value || UNKNOWN} />
        {readable(setting) && <span class="muted"> ({readable(setting)})</span>}
        {!setting.is_default && <Badges notes={[{ level: 'notice', text: 'changed' }]} />}
      </>
    ),
  },
];

/** Lists the changed settings first. */
export function SettingsTable({ settings }: { settings: Setting[] }): VNode {
  return (
    <Table
      label="Values of the settings"
      columns={COLUMNS}
      rows={[...settings].sort((one, other) => Number(one.is_default) - Number(other.is_default))}
      rowKey={(setting) => setting.name}
      empty="Viewing settings requires a permission that you do not have."
    />
  );
}

/** A field for each setting, labelled with its name, for the form of an `Action`. */
export function SettingsFields({ settings }: { settings: Setting[] }): VNode {
  // Another user's change must neither replace what was typed, nor be undone by this form.
  const [initial] = useState(settings);
  return (
    <>
      <p class="hint">
        An empty field selects the default. Durations and sizes take units, such as 7d or 64MiB.
      </p>
      <div class="settings-fields">
        {initial.map(({ name, value, is_default }) => (
          <Field key={name} label={name}>
            <input
              name={`setting.${name}`}
              autocomplete="off"
              defaultValue={is_default ? '' : value}
              placeholder={is_default ? value : 'default'}
            />
            <input type="hidden" name={`initial.${name}`} value={is_default ? '' : value} />
          </Field>
        ))}
      </div>
    </>
  );
}

/** Returns the settings that the user has changed in `SettingsFields`. */
export function settingChanges(
  values: Values,
  settings: Setting[],
): { set: Record<string, string>; reset: string[] } {
  const set: Record<string, string> = {};
  const reset: string[] = [];
  for (const { name } of settings) {
    const [value, initial] = [values[`setting.${name}`], values[`initial.${name}`]];
    if (value === initial) continue;
    if (value.trim()) set[name] = value.trim();
    else reset.push(name);
  }
  return { set, reset };
}
