// The groups and durable subscriptions that read a topic.

import type { VNode } from 'preact';
import { useApi } from '../../api';
import { Loaded, Section } from '../../components/page';
import { type Column, Table } from '../../components/table';
import { Name } from '../../components/text';
import { count } from '../../format';
import type { Top, TopicConsumers, TopicGroup, TopicSubscription } from '../../generated/responses';
import { href } from '../../router';

/** Each request matches the topic against the patterns of all subscriptions. */
const INTERVAL_MS = 5_000;

const GROUPS: Column<TopicGroup>[] = [
  { title: 'Group', cell: (group) => <Name name={group.name} page="/group" /> },
  { title: 'Lag in this topic', isNumber: true, cell: (group) => count(group.lag) },
  { title: 'Members', isNumber: true, cell: (group) => count(group.members) },
  { title: 'State', cell: (group) => group.state },
];

const SUBSCRIPTIONS: Column<TopicSubscription>[] = [
  {
    title: 'Subscription',
    cell: ({ name }) => (
      <a href={href('/subscriptions', { search: name })}>
        <Name name={name} />
      </a>
    ),
  },
  { title: 'Lag in all its topics', isNumber: true, cell: (row) => count(row.lag) },
  { title: 'Pattern', cell: (row) => <Name name={row.pattern} /> },
];

function Omitted<T>({ top: { rows, total } }: { top: Top<T> }): VNode | null {
  return total > rows.length ? (
    <p class="hint">
      Showing the {count(rows.length)} of {count(total)} with the largest lag.
    </p>
  ) : null;
}

export function Consumers({ name }: { name: string }): VNode {
  const state = useApi<TopicConsumers>('topic/consumers', { name }, { intervalMs: INTERVAL_MS });
  return (
    <Loaded state={state}>
      {({ groups, subscriptions, has_all_groups }) => (
        <>
          <Section title="Groups">
            {!has_all_groups && (
              <p class="caution">Groups may be missing: not all shard leaders have responded.</p>
            )}
            <Table
              label="Groups"
              columns={GROUPS}
              rows={groups.rows}
              rowKey={(group) => group.name}
              empty={
                <>
                  No group reads this topic. Start one with{' '}
                  <code>kontiki consume {name} --group NAME</code>.
                </>
              }
            />
            <Omitted top={groups} />
          </Section>
          <Section title="Subscriptions">
            <Table
              label="Subscriptions"
              columns={SUBSCRIPTIONS}
              rows={subscriptions.rows}
              rowKey={(row) => row.name}
              empty="No durable subscription selects this topic."
            />
            <Omitted top={subscriptions} />
          </Section>
        </>
      )}
    </Loaded>
  );
}
