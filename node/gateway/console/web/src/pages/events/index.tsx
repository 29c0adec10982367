// Event stores: the choice of a store, the way to one stream, and the newest events.

import type { VNode } from 'preact';
import { useApi } from '../../api';
import { Field, valuesOf } from '../../components/action';
import { Owner } from '../../components/owner';
import { Contents, Loaded, Page } from '../../components/page';
import { Name } from '../../components/text';
import type { Stores } from '../../generated/responses';
import { href, navigate, useQuery } from '../../router';
import { NewestEvents } from './newest';

function Store({ stores, default: defaultStore }: Stores): VNode {
  const names = stores.map(({ name }) => name);
  const { store = names.includes(defaultStore) ? defaultStore : names[0] } = useQuery();
  if (store === undefined) {
    return (
      <p class="empty">
        No event stores found. The first event creates one:{' '}
        <code>echo '{'{}'}' | kontiki event append order-1 --type OrderPlaced</code>
      </p>
    );
  }
  const listed = stores.find(({ name }) => name === store);
  return (
    <>
      <form
        class="toolbar"
        onSubmit={(event) => {
          event.preventDefault();
          navigate(href('/stream', { store, name: valuesOf(event.currentTarget).name }));
        }}
      >
        <Field label="Store">
          <select
            value={store}
            onChange={(event) => navigate(href('/events', { store: event.currentTarget.value }))}
          >
            {(listed ? names : [store, ...names]).map((name) => (
              <option key={name} value={name}>
                {name}
              </option>
            ))}
          </select>
        </Field>
        <Field label="Stream name">
          <input name="name" type="search" required placeholder="order-17" />
        </Field>
        <button type="submit" class="primary">
          Open stream
        </button>
      </form>
      <Owner owner={listed?.owner} />
      <Contents>
        {listed?.can.read === false ? (
          <p class="caution">
            Viewing events requires permission to read the topic <Name name={store} />.
          </p>
        ) : (
          <NewestEvents store={store} />
        )}
      </Contents>
    </>
  );
}

export function EventsPage(): VNode {
  const state = useApi<Stores>('events/stores', {}, { intervalMs: 10_000 });
  return (
    <Page title="Events">
      <Loaded state={state}>{(stores) => <Store {...stores} />}</Loaded>
    </Page>
  );
}
