// The leader and replicas of each shard.

import type { VNode } from 'preact';
import { Page } from '../../components/page';
import { type Column, List } from '../../components/table';
import { Badges, Name, type Note } from '../../components/text';
import { count } from '../../format';

interface Shard {
  name: string;
  notes: Note[];
  leader: number | null;
  replicas: Note[];
  partitions: number;
  term: number;
}

const COLUMNS: Column<Shard>[] = [
  {
    title: 'Shard',
    sort: 'name',
    cell: (shard) => (
      <>
        <Name name={shard.name} />
        <Badges notes={shard.notes} />
      </>
    ),
  },
  {
    title: 'Leader',
    sort: 'leader',
    hint: 'Node that leads the shard',
    cell: (shard) => count(shard.leader),
  },
  {
    title: 'Replicas',
    sort: '-trouble',
    hint: 'Nodes that host a replica',
    cell: (shard) => <Badges notes={shard.replicas} />,
  },
  {
    title: 'Partitions',
    sort: '-partitions',
    hint: 'Partitions and queues',
    isNumber: true,
    cell: (shard) => count(shard.partitions),
  },
  {
    title: 'Term',
    sort: '-term',
    hint: 'Raft term; increases with every election',
    isNumber: true,
    cell: (shard) => count(shard.term),
  },
];

export function ShardsPage(): VNode {
  return (
    <Page title="Shards">
      <p class="hint">
        Each partition and queue belongs to a shard: a Raft group with replicas on several nodes.
        The leader handles all writes.
      </p>
      <List
        path="shards"
        label="Shards"
        columns={COLUMNS}
        rowKey={(shard) => shard.name}
        empty="Viewing shards requires permission to describe the cluster."
      />
    </Page>
  );
}
