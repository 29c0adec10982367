// The leader and replicas of each shard, and the moves of replicas and partitions.

import type { VNode } from 'preact';
import { Page } from '../../components/page';
import { type Column, List } from '../../components/table';
import { Badges, Name, type Note } from '../../components/text';
import { bytes, count } from '../../format';
import { type Autopilot, AutopilotSection } from './autopilot';
import { type PartitionMoves, PartitionMovesSection } from './partition-moves';

interface Header {
  autopilot: Autopilot | null;
  partition_moves: PartitionMoves;
}

interface Shard {
  name: string;
  notes: Note[];
  leader: number | null;
  replicas: Note[];
  partitions: number;
  size_bytes: number | null;
  is_pinned: boolean;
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
        {shard.is_pinned && <Badges notes={[{ level: 'plain', text: 'pinned' }]} />}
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
    title: 'Size',
    sort: '-size',
    hint: 'Approximate size of one replica on disk',
    isNumber: true,
    cell: (shard) => bytes(shard.size_bytes),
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
        header={({ autopilot, partition_moves }: Header) =>
          autopilot && (
            <>
              <AutopilotSection autopilot={autopilot} />
              {partition_moves.total > 0 && <PartitionMovesSection {...partition_moves} />}
              <div class="heading">
                <h2>Leaders and replicas</h2>
              </div>
            </>
          )
        }
        empty="Viewing shards requires permission to describe the cluster."
      />
    </Page>
  );
}
