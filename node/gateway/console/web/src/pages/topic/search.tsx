// The form that selects records. Its values are the query parameters of the page and of the scan.

import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { Field, valuesOf } from '../../components/action';
import { TextSearch } from '../../components/scan';
import { currentPath, hrefWith, navigate, useQuery } from '../../router';

const NAMES = [
  'from',
  'offset',
  'time_ms',
  'partition',
  'key',
  'text',
  'filter',
  'language',
  'uncommitted',
] as const;

export type Selection = Partial<Record<(typeof NAMES)[number], string>>;

const STARTS = {
  newest: 'Newest first',
  oldest: 'Oldest first',
  offset: 'From an offset',
  time: 'From a time',
  live: 'Follow live',
};

const LANGUAGES = {
  '': 'CEL',
  'header-policy': 'Header policy',
  'body-policy': 'Body policy',
};

const pick = (values: Record<string, string | undefined>): Selection =>
  Object.fromEntries(NAMES.map((name) => [name, values[name]]));

export const useSelection = (): Selection => pick(useQuery());

/** Returns a time as the value of a `datetime-local` input, in the browser's time zone. */
function localTime(ms?: string): string {
  const date = new Date(Number(ms));
  const local = new Date(date.getTime() - date.getTimezoneOffset() * 60_000);
  return Number.isNaN(local.getTime()) ? '' : local.toISOString().slice(0, 19);
}

const options = (all: Record<string, string>, chosen = ''): VNode[] =>
  Object.entries(all).map(([value, text]) => (
    <option key={value} value={value} {...{ defaultSelected: value === chosen }}>
      {text}
    </option>
  ));

interface SearchFormProps {
  selection: Selection;
  partitions: number;
  /** Called when the form is submitted without a change. */
  onRepeat: () => void;
}

export function SearchForm({ selection, partitions, onRepeat }: SearchFormProps): VNode {
  const [from, setFrom] = useState(selection.from ?? 'newest');
  const fields = useRef<HTMLFormElement>(null);
  // The browser's history changes the selection too. Rebuilding the form would lose the focus.
  useEffect(() => {
    setFrom(selection.from ?? 'newest');
    fields.current?.reset();
  }, [JSON.stringify(selection)]);
  const submit = (form: HTMLFormElement): void => {
    const values = valuesOf(form);
    const time_ms = values.time && String(new Date(values.time).getTime());
    const url = hrefWith(pick({ ...values, time_ms }));
    if (url === currentPath() + location.search) onRepeat();
    else navigate(url);
  };
  return (
    <form
      ref={fields}
      class="toolbar topic-search"
      aria-label="Select records"
      onSubmit={(event) => {
        event.preventDefault();
        submit(event.currentTarget);
      }}
    >
      <Field label="Show">
        <select name="from" onChange={(event) => setFrom(event.currentTarget.value)}>
          {options(STARTS, selection.from)}
        </select>
      </Field>
      {from === 'offset' && (
        <Field label="Offset">
          <input
            name="offset"
            required
            inputMode="numeric"
            pattern="\d+"
            defaultValue={selection.offset ?? ''}
          />
        </Field>
      )}
      {from === 'time' && (
        <Field label="Time">
          <input
            name="time"
            type="datetime-local"
            required
            step={1}
            defaultValue={localTime(selection.time_ms)}
          />
        </Field>
      )}
      <Field label="Partition">
        <input
          name="partition"
          type="number"
          min={0}
          max={partitions - 1}
          placeholder="All"
          defaultValue={selection.partition ?? ''}
        />
      </Field>
      <Field label="Key">
        <input name="key" placeholder="Any" defaultValue={selection.key ?? ''} />
      </Field>
      <TextSearch text={selection.text} />
      <Field label="Filter">
        <input
          name="filter"
          placeholder="body.total > 100"
          maxLength={2_000}
          spellcheck={false}
          defaultValue={selection.filter ?? ''}
        />
      </Field>
      <Field label="Language">
        <select name="language">{options(LANGUAGES, selection.language)}</select>
      </Field>
      <label class="topic-option" title="Include records of open and aborted transactions">
        <input
          name="uncommitted"
          type="checkbox"
          value="true"
          defaultChecked={selection.uncommitted === 'true'}
        />{' '}
        Uncommitted
      </label>
      <button type="submit" class="primary">
        Apply
      </button>
    </form>
  );
}
