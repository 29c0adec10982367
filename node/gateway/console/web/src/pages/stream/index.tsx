// One stream of an event store: its state, and what happened to it.

import type { VNode } from 'preact';
import { useApi } from '../../api';
import { Contents, Loaded, Page } from '../../components/page';
import { Facts, Name } from '../../components/text';
import { age, time } from '../../format';
import type { StreamState } from '../../generated/responses';
import { href, useQuery } from '../../router';
import { Timeline } from './timeline';

function limits({ status, count_max, age_seconds_max, truncate_before }: StreamState): string {
  const all = [
    count_max && `keeps the newest ${count_max}`,
    age_seconds_max && `keeps events for ${age(age_seconds_max)}`,
    truncate_before && status !== 'deleted' && `truncated before revision ${truncate_before}`,
  ];
  return all.filter(Boolean).join('; ') || 'none';
}

/** Explains why events are missing from the timeline. */
function caution({ status, first_revision }: StreamState): string | undefined {
  if (status === 'not_found') return 'No event was ever appended to this stream. Check its name.';
  if (status === 'deleted') return 'This stream is deleted. An append continues its revisions.';
  if (status === 'tombstoned') return 'This stream is deleted permanently, and accepts no events.';
  if (first_revision === null) return 'All events of this stream are truncated or expired.';
  if (first_revision === '0') return undefined;
  return `The events before revision ${first_revision} are deleted, truncated or expired.`;
}

function Stream({ store, name }: { store?: string; name: string }): VNode {
  // Not polled: the node reads the oldest event, which counts as traffic of the store's topic.
  const state = useApi<StreamState>('stream', { store, name }, { intervalMs: 0 });
  const storeLink = (
    <a href={href('/events', { store })}>{store ? <Name name={store} /> : 'default'}</a>
  );
  return (
    <Loaded state={state}>
      {(stream) => (
        <>
          <Facts
            facts={[
              ['Store', storeLink],
              ['Last revision', stream.revision ?? undefined],
              ['Oldest event', stream.first_ms === null ? undefined : time(stream.first_ms)],
              ['Limits', limits(stream)],
            ]}
          />
          {caution(stream) && <p class="caution">{caution(stream)}</p>}
          {stream.first_revision !== null && <Timeline store={store} name={name} />}
        </>
      )}
    </Loaded>
  );
}

export function StreamPage(): VNode {
  const { store, name } = useQuery();
  if (!name) {
    return (
      <Page title="Stream">
        <p class="empty">
          Choose a stream under <a href="/events">Events</a>.
        </p>
      </Page>
    );
  }
  return (
    <Page kind="Stream" title={name}>
      <Contents>
        <Stream store={store} name={name} />
      </Contents>
    </Page>
  );
}
