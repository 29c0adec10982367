// The events of a stream, in order.

import type { VNode } from 'preact';
import { refresh } from '../../api';
import { ContentView } from '../../components/message';
import { Section } from '../../components/page';
import { ScanProgress, useScan } from '../../components/scan';
import { Facts, Name } from '../../components/text';
import { age, time } from '../../format';
import type { StoredEvent } from '../../generated/responses';
import { href, hrefWith, useQuery } from '../../router';
import { Tags } from '../events/tags';
import './stream.css';

interface EntryProps {
  store?: string;
  event: StoredEvent;
  /** The event with the previous revision, if it is loaded. */
  previous?: StoredEvent;
}

function Entry({ store, event, previous }: EntryProps): VNode {
  const { stream: name, revision, tags } = event;
  const view = (part: 'data' | 'metadata'): VNode => (
    <ContentView
      content={event[part]}
      label={`Revision ${revision} ${part}`}
      download={href('/api/stream/download', { store, name, revision, part })}
      fileName={`${name}-${revision}-${part}`}
    />
  );
  return (
    <li>
      <div class="stream-head">
        <h3>
          <Name name={event.type} />
        </h3>
        <span class="muted">
          Revision {revision}, {time(event.time_ms)}
          {previous && `, ${age((event.time_ms - previous.time_ms) / 1_000)} later`}
        </span>
        <Tags store={store} tags={tags} />
      </div>
      {view('data')}
      <details>
        <summary>{event.metadata.bytes > 0 ? 'Id and metadata' : 'Id'}</summary>
        <Facts
          facts={[
            ['Id', <Name key="id" name={event.id} />],
            ['Position', event.position],
          ]}
        />
        {event.metadata.bytes > 0 && view('metadata')}
      </details>
    </li>
  );
}

export function Timeline({ store, name }: { store?: string; name: string }): VNode {
  const isNewestFirst = useQuery().order === 'newest';
  const order = isNewestFirst ? 'newest' : 'oldest';
  const scan = useScan<StoredEvent>('stream/events', { store, name, order });
  const restart = (): void => {
    refresh();
    scan.restart();
  };
  const reverse = (
    <a href={hrefWith({ order: isNewestFirst ? null : 'newest' })}>
      Show {isNewestFirst ? 'oldest' : 'newest'} first
    </a>
  );
  return (
    <Section title="Timeline" actions={reverse}>
      <ol class="stream-timeline" aria-label="Events">
        {scan.rows.map((event, at) => (
          <Entry
            key={event.revision}
            store={store}
            event={event}
            previous={scan.rows[isNewestFirst ? at + 1 : at - 1]}
          />
        ))}
      </ol>
      <ScanProgress scan={{ ...scan, restart }} />
    </Section>
  );
}
