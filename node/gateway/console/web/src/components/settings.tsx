// The settings of a topic or queue: a table, and the fields that change them.

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useApi } from '../api';
import { age, bytes, UNKNOWN } from '../format';
import type { Setting, SettingDefinition } from '../generated/responses';
import { Field, type Values } from './action';
import { Loaded } from './page';
import { type Column, Table } from './table';
import { Badges, Name } from './text';
import './settings.css';

/** Returns a duration or size in a readable unit. */
function readable({ name, value }: Pick<Setting, 'name' | 'value'>): string | undefined {
  const [isTime, isSize] = [/_ms(_|$)/.test(name), /(^|_)bytes(_|$)/.test(name)];
  if (value === '-1' && (isTime || isSize || name === 'length_max')) return 'no limit';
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

/** `value` is empty if the setting has its default. */
function SettingField({
  definition,
  value,
}: {
  definition: SettingDefinition;
  value: string;
}): VNode {
  const { name, description, choices, default: usual } = definition;
  const shown = readable({ name, value: usual }) ?? (usual || 'none');
  return (
    <Field label={name} hint={`${description} Default: ${shown}.`}>
      {choices.length > 0 ? (
        <select name={`setting.${name}`}>
          {[...new Set(['', ...choices, value])].map((choice) => (
            <option key={choice} value={choice} {...{ defaultSelected: choice === value }}>
              {choice || `Default (${usual})`}
            </option>
          ))}
        </select>
      ) : (
        <input name={`setting.${name}`} autocomplete="off" defaultValue={value} data-verbatim />
      )}
      {/* A text field drops line ends, which must not count as a change. */}
      <input type="hidden" name={`initial.${name}`} value={value.replace(/[\r\n]/g, '')} />
    </Field>
  );
}

/** Describes a setting whose name a user chose. */
const custom = (name: string): SettingDefinition => ({
  name,
  description: name.startsWith('label.') ? 'Free text.' : 'The handling of this error class.',
  default: '',
  choices: [],
  is_common: false,
});

interface SettingsFieldsProps {
  kind: 'topic' | 'queue';
  /** The current settings; none for a new object. */
  settings?: Setting[];
}

/** Fields for the form of an `Action`: the common and the changed settings, then all others. */
export function SettingsFields({ kind, settings = [] }: SettingsFieldsProps): VNode {
  const state = useApi<SettingDefinition[]>('form/settings', { kind }, { intervalMs: 0 });
  // Another user's change must neither replace what was typed, nor be undone by this form.
  const [changed] = useState(
    () => new Map(settings.filter((it) => !it.is_default).map((it) => [it.name, it.value])),
  );
  const isFirst = ({ name, is_common }: SettingDefinition): boolean =>
    is_common || changed.has(name);
  const withOwnDefault = (definition: SettingDefinition): SettingDefinition => ({
    ...definition,
    default: settings.find((it) => it.name === definition.name)?.default ?? definition.default,
  });
  const fields = (definitions: SettingDefinition[]): VNode => (
    <div class="settings-fields">
      {definitions.map(withOwnDefault).map((it) => (
        <SettingField key={it.name} definition={it} value={changed.get(it.name) ?? ''} />
      ))}
    </div>
  );
  const form = (known: SettingDefinition[]): VNode => {
    const named = [...changed.keys()].filter((name) => known.every((it) => it.name !== name));
    return (
      <>
        <p class="hint">
          An empty field selects the default. Durations and sizes take units, such as 7d or 64MiB.
        </p>
        {fields([...known.filter(isFirst), ...named.map(custom)])}
        <details class="settings-more">
          <summary>More settings</summary>
          {fields(known.filter((it) => !isFirst(it)))}
          {kind === 'queue' && (
            <Field
              label="Other settings"
              hint="One name=value per line, such as label.team=billing."
            >
              <textarea name="others" rows={2} spellcheck={false} />
            </Field>
          )}
        </details>
      </>
    );
  };
  return <Loaded state={state}>{form}</Loaded>;
}

function parseSettings(text: string): Record<string, string> {
  const lines = text.split(/\r?\n/).filter((line) => line.trim() !== '');
  const pairs = lines.map((line) => {
    const at = line.indexOf('=');
    if (at < 1) throw new Error(`The setting ${JSON.stringify(line)} is not name=value.`);
    return [line.slice(0, at).trim(), line.slice(at + 1).trim()];
  });
  return Object.fromEntries(pairs);
}

/** Returns the settings that the user has changed in `SettingsFields`. */
export function settingChanges(values: Values): { set: Record<string, string>; reset: string[] } {
  const set = parseSettings(values.others ?? '');
  const reset: string[] = [];
  for (const [field, value] of Object.entries(values)) {
    const name = field.match(/^setting\.(.*)/s)?.[1];
    if (!name || value === values[`initial.${name}`]) continue;
    if (value.trim()) set[name] = value.trim();
    else reset.push(name);
  }
  return { set, reset };
}
