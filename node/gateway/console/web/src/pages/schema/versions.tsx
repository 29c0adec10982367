// The versions of a subject, as a table and as a choice.

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { Field } from '../../components/action';
import { OWNER } from '../../components/owner';
import { type Column, Table } from '../../components/table';
import { Badges, Name } from '../../components/text';
import { count, time } from '../../format';
import type { SchemaVersion } from '../../generated/responses';
import { hrefWith } from '../../router';

/** The number of rows that leaves the differences on the first screen. */
const ROWS_AT_FIRST = 5;

function columns(current: string): Column<SchemaVersion>[] {
  return [
    {
      title: 'Version',
      cell: ({ version, is_deleted }) => (
        <>
          <a
            class="schema-version"
            href={hrefWith({ version, from: null })}
            aria-current={String(version) === current ? 'true' : undefined}
          >
            Version {version}
          </a>
          <Badges notes={is_deleted ? [{ level: 'notice', text: 'deleted' }] : []} />
        </>
      ),
    },
    { title: 'Label', cell: ({ label }) => <Name name={label} /> },
    { title: 'Schema id', isNumber: true, cell: ({ id }) => id },
    { title: 'Format', cell: ({ format }) => format },
    { title: 'References', isNumber: true, cell: ({ references }) => count(references) },
    { title: 'Registered', cell: ({ created_ms }) => time(created_ms) },
    OWNER,
  ];
}

interface VersionsProps {
  /** Newest first. */
  versions: SchemaVersion[];
  current: string;
}

export function VersionTable({ versions, current }: VersionsProps): VNode {
  const [showsAll, setShowsAll] = useState(false);
  return (
    <>
      <Table
        label="Versions"
        columns={columns(current)}
        rows={showsAll ? versions : versions.slice(0, ROWS_AT_FIRST)}
        rowKey={({ version }) => version}
        empty="No versions."
      />
      {versions.length > ROWS_AT_FIRST && (
        <div class="toolbar">
          <button type="button" onClick={() => setShowsAll(!showsAll)}>
            {showsAll ? 'Show fewer versions' : `Show ${count(versions.length)} versions`}
          </button>
        </div>
      )}
    </>
  );
}

interface ChoiceProps extends VersionsProps {
  label: string;
  onChange: (version: string) => void;
}

export function VersionChoice({ label, versions, current, onChange }: ChoiceProps): VNode {
  const isListed = versions.some(({ version }) => String(version) === current);
  return (
    <Field label={label}>
      <select value={current} onChange={(event) => onChange(event.currentTarget.value)}>
        {versions.map(({ version, label }) => (
          <option key={version} value={version}>
            {label ? `${version} (${label})` : version}
          </option>
        ))}
        {!isListed && <option value={current}>{current}</option>}
      </select>
    </Field>
  );
}
