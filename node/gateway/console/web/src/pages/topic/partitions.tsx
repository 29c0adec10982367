// The leader, offsets and size of each partition.

import type { VNode } from 'preact';
import { Section } from '../../components/page';
import { type Column, List } from '../../components/table';
import { Badges } from '../../components/text';
import { bytes, count, UNKNOWN } from '../../format';
import type { TopicPartition } from '../../generated/responses';
import { href } from '../../router';
import { AddPartitions } from './actions';
import { offsetText, SIZES_INTERVAL_MS, type TopicProps } from './topic';

const offset = (value: string | null): string => (value === null ? UNKNOWN : offsetText(value));

const columns = (name: string): Column<TopicPartition>[] => [
  {
    title: 'Partition',
    sort: 'name',
    cell: (row) => (
      <>
        <a href={href('/topic', { name, partition: row.name })}>Partition {row.name}</a>
        {row.end === null && <Badges notes={[{ level: 'critical', text: 'unavailable' }]} />}
      </>
    ),
  },
  { title: 'Records', sort: '-records', isNumber: true, cell: (row) => count(row.records) },
  { title: 'Stored', sort: '-bytes', isNumber: true, cell: (row) => bytes(row.bytes) },
  { title: 'First offset', isNumber: true, cell: (row) => offset(row.start) },
  { title: 'Next offset', isNumber: true, cell: (row) => offset(row.end) },
  { title: 'Leader', sort: 'leader', hint: 'Node that leads it', cell: (row) => count(row.leader) },
  { title: 'Replicas', hint: 'Nodes that host it', cell: (row) => row.replicas.join(', ') },
  { title: 'Shard', cell: (row) => count(row.shard) },
];

export function Partitions({ name, topic }: TopicProps): VNode {
  return (
    <Section title="Partitions" actions={<AddPartitions name={name} topic={topic} />}>
      <List
        path="topic/partitions"
        params={{ name }}
        intervalMs={SIZES_INTERVAL_MS}
        label="Partitions"
        columns={columns(name)}
        rowKey={(row) => row.name}
        empty="No partitions."
      />
    </Section>
  );
}
