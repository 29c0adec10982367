// The leader and replicas of each shard, and the moves of replicas and partitions.

import type { VNode } from 'preact';
import { Page } from '../../components/page';
import { type Column, List } from '../../components/table';
import { Badges, Name } from '../../components/text';
import { bytes, count } from '../../format';
import type { Shard, ShardsView } from '../../generated/responses';
import { AutopilotSection } from './autopilot';
import { PartitionMovesSection } from './partition-moves';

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
        header={({ autopilot, partition_moves }: ShardsView) =>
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
