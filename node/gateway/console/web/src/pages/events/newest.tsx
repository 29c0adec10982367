// The newest events of a store, and the filters that narrow them.

import type { VNode } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { Field, valuesOf } from '../../components/action';
import { Preview } from '../../components/message';
import { Section } from '../../components/page';
import { ScanProgress, TextSearch, useScan } from '../../components/scan';
import { type Column, Table } from '../../components/table';
import { Name } from '../../components/text';
import { time } from '../../format';
import type { StoredEvent } from '../../generated/responses';
import { href, hrefWith, navigate, useQuery } from '../../router';
import { Tags } from './tags';
import './events.css';

function columns(store: string): Column<StoredEvent>[] {
  return [
    {
      title: 'Stream',
      cell: ({ stream }) => (
        <a href={href('/stream', { store, name: stream })}>
          <Name name={stream} />
        </a>
      ),
    },
    { title: 'Revision', isNumber: true, cell: (event) => event.revision },
    { title: 'Type', cell: (event) => <Name name={event.type} /> },
    { title: 'Time', cell: (event) => time(event.time_ms) },
    { title: 'Tags', cell: (event) => <Tags store={store} tags={event.tags} /> },
    { title: 'Data', cell: (event) => <Preview content={event.data} /> },
  ];
}

export function NewestEvents({ store }: { store: string }): VNode {
  const { prefix = '', type = '', tag = '', text = '', filter = '' } = useQuery();
  const params = { store, prefix, type, tag, text, filter };
  const scan = useScan<StoredEvent>('events', params);
  const isFiltered = Boolean(prefix || type || tag || text || filter);
  const form = useRef<HTMLFormElement>(null);
  // Links and the browser's history also change the filters.
  useEffect(() => form.current?.reset(), [prefix, type, tag, text, filter]);
  return (
    <Section title="Newest events">
      <form
        ref={form}
        class="toolbar"
        onSubmit={(event) => {
          event.preventDefault();
          const url = hrefWith(valuesOf(event.currentTarget));
          if (url === hrefWith({})) scan.restart();
          else navigate(url);
        }}
      >
        <Field label="Stream starts with">
          <input name="prefix" size={12} defaultValue={prefix} placeholder="order-" />
        </Field>
        <Field label="Type">
          <input name="type" size={12} defaultValue={type} />
        </Field>
        <Field label="Tag">
          <input name="tag" size={12} defaultValue={tag} />
        </Field>
        <TextSearch text={text} />
        <Field label="Filter (CEL)">
          <input
            name="filter"
            defaultValue={filter}
            placeholder="body.total > 100"
            spellcheck={false}
          />
        </Field>
        <button type="submit">Filter</button>
        {isFiltered && <a href={href('/events', { store })}>Clear filters</a>}
      </form>
      {(scan.rows.length > 0 || scan.next === null) && (
        <div class="events-table">
          <Table
            label="Events"
            columns={columns(store)}
            rows={scan.rows}
            rowKey={(event) => event.position}
            empty={isFiltered ? 'No event matches.' : 'This store has no events.'}
          />
        </div>
      )}
      <ScanProgress scan={scan} />
      {!tag && scan.rows.length > 0 && (
        <p class="hint">Deleted and truncated events are listed until the store removes them.</p>
      )}
    </Section>
  );
}
