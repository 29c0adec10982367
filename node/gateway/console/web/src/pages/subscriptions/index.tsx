// Durable subscriptions and their lag.

import type { VNode } from 'preact';
import { HistoryCharts } from '../../components/chart';
import { OWNER } from '../../components/owner';
import { Page, Section } from '../../components/page';
import { type Column, List } from '../../components/table';
import { Badges, Name } from '../../components/text';
import { age, count, UNKNOWN } from '../../format';
import type { Subscription } from '../../generated/responses';
import { href, useQuery } from '../../router';

/** Returns the URL that shows a subscription with its charts. */
export const subscriptionHref = (name: string): string =>
  href('/subscriptions', { search: name, name });

const COLUMNS: Column<Subscription>[] = [
  {
    title: 'Subscription',
    sort: 'name',
    cell: ({ name, notes }) => (
      <>
        <a href={subscriptionHref(name)}>
          <Name name={name} />
        </a>
        <Badges notes={notes} />
      </>
    ),
  },
  { title: 'Topics', hint: 'Topic name pattern', cell: (row) => <Name name={row.pattern} /> },
  {
    title: 'Lag',
    sort: '-behind',
    hint: 'Records not yet acknowledged',
    isNumber: true,
    cell: (row) => count(row.behind),
  },
  {
    title: 'Oldest',
    sort: '-oldest',
    hint: 'Age of the oldest unacknowledged record',
    isNumber: true,
    cell: (row) => age(row.oldest_s),
  },
  {
    title: 'Consumer',
    sort: '-attached',
    cell: ({ is_feed, attached, behind }) => {
      if (is_feed) return 'feed to a queue';
      if (attached !== null) return `on node ${attached}`;
      return behind === null ? UNKNOWN : 'none';
    },
  },
  OWNER,
];

export function SubscriptionsPage(): VNode {
  const { name } = useQuery();
  return (
    <Page title="Subscriptions">
      <p class="hint">
        Durable subscriptions only. Unnamed ones end with their connection; list them with{' '}
        <code>kontiki subscription list</code>.
      </p>
      <List
        path="subscriptions"
        label="Subscriptions"
        columns={COLUMNS}
        rowKey={(row) => row.name}
        empty={
          <>
            No durable subscriptions. Create one with <code>kontiki subscription create</code>.
          </>
        }
      />
      {name && (
        <Section title={`History of ${name}`}>
          <HistoryCharts kind="subscription" name={name} />
        </Section>
      )}
    </Page>
  );
}
