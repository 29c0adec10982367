// The largest backlogs that "Needs attention" does not name.

import type { VNode } from 'preact';
import { Section } from '../../components/page';
import { type Column, Table } from '../../components/table';
import { Badges, Name } from '../../components/text';
import { age, count } from '../../format';
import type { Note, Overview } from '../../generated/responses';
import { href } from '../../router';
import { subscriptionHref } from '../subscriptions';
import { linkedNames } from './attention';

interface Backlog {
  kind: string;
  name: string;
  notes: Note[];
  url: string;
  size: number | null;
  held?: number | null;
  oldest_s?: number | null;
}

const COLUMNS: Column<Backlog>[] = [
  {
    title: 'Name',
    cell: ({ name, notes, url }) => (
      <>
        <a href={url}>
          <Name name={name} />
        </a>
        <Badges notes={notes} />
      </>
    ),
  },
  { title: 'Kind', cell: (row) => row.kind },
  { title: 'Waiting', isNumber: true, cell: (row) => count(row.size) },
  {
    title: 'Held',
    isNumber: true,
    cell: (row) => count(row.held ?? 0),
    isNeededBy: (row) => Boolean(row.held),
  },
  { title: 'Oldest', isNumber: true, cell: (row) => age(row.oldest_s) },
];

export function Backlogs({ lists }: { lists: Overview }): VNode | null {
  const others = <T extends { name: string }>(rows: T[], path: string): T[] => {
    const linked = linkedNames(lists.attention, path);
    return rows.filter(({ name }) => !linked.has(name));
  };
  const rows: Backlog[] = [
    ...others(lists.longest, '/queue').map((row) => ({
      ...row,
      kind: 'queue',
      url: href('/queue', { name: row.name }),
      size: row.available,
    })),
    ...others(lists.lagging_groups, '/group').map((row) => ({
      ...row,
      kind: 'group',
      url: href('/group', { name: row.name }),
      size: row.lag,
    })),
    ...others(lists.behind, '/subscriptions').map((row) => ({
      ...row,
      kind: 'subscription',
      url: subscriptionHref(row.name),
      size: row.behind,
    })),
  ];
  if (rows.length === 0) return null;
  const title = lists.attention.length > 0 ? 'Other backlogs' : 'Largest backlogs';
  return (
    <Section title={title}>
      <Table label={title} columns={COLUMNS} rows={rows} rowKey={(row) => row.url} empty="" />
    </Section>
  );
}
