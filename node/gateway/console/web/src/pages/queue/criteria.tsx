// The form that narrows the list of messages. Its values are query parameters.

import type { VNode } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { Field, valuesOf } from '../../components/action';
import { TextSearch } from '../../components/scan';
import { time } from '../../format';
import { hrefWith, navigate, useQuery } from '../../router';

export interface Criteria {
  /** All criteria as one CEL expression, so that actions select what the list shows. */
  filter: string;
  /** The offset and the time at which a scan can start. */
  from?: string;
  since_ms?: string;
}

const integer = (text?: string): string | undefined => text?.match(/^\d+$/)?.[0];

export function useCriteria(): Criteria {
  const { filter, text, key, from: offset, since } = useQuery();
  const [from, since_ms] = [integer(offset), integer(since)];
  const conditions = [
    // A comment would hide the conditions after it.
    filter?.includes('//') ? `${filter}\n` : filter,
    text && `search(${JSON.stringify(text)})`,
    key && `key == ${JSON.stringify(key)}`,
    from && `meta.offset >= ${from}`,
    since_ms && `meta.timestamp_ms >= ${since_ms}`,
  ].filter(Boolean);
  const all = conditions.length > 1 ? conditions.map((it) => `(${it})`) : conditions;
  return { filter: all.join(' && '), from, since_ms };
}

function apply(form: HTMLFormElement): void {
  const { since, ...values } = valuesOf(form);
  navigate(hrefWith({ ...values, since: since && new Date(since).getTime() }));
}

export function CriteriaForm(): VNode {
  const { filter, text, key, from, since } = useQuery();
  const form = useRef<HTMLFormElement>(null);
  // A link or the Back button replaces what was typed.
  useEffect(() => form.current?.reset(), [filter, text, key, from, since]);
  return (
    <form
      ref={form}
      class="toolbar queue-criteria"
      aria-label="Find messages"
      onSubmit={(event) => {
        event.preventDefault();
        apply(event.currentTarget);
      }}
    >
      <Field label="Filter (CEL)">
        <input
          type="search"
          name="filter"
          defaultValue={filter ?? ''}
          placeholder='body.total > 100 && headers.kind == "photo"'
          spellcheck={false}
        />
      </Field>
      <TextSearch text={text} />
      <Field label="Key">
        <input name="key" size={12} defaultValue={key ?? ''} />
      </Field>
      <Field label="From offset">
        <input name="from" size={8} inputMode="numeric" pattern="\d*" defaultValue={from ?? ''} />
      </Field>
      <Field label="From time">
        <input
          name="since"
          type="datetime-local"
          step={1}
          min="1970-01-02T00:00"
          defaultValue={since ? time(Number(since)).replace(' ', 'T') : ''}
        />
      </Field>
      <button type="submit">Apply</button>
      {(filter || text || key || from || since) && (
        <a href={hrefWith({ filter: null, text: null, key: null, from: null, since: null })}>
          Clear
        </a>
      )}
    </form>
  );
}
