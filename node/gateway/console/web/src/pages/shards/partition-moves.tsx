// The unfinished moves of partitions between shards.

import type { VNode } from 'preact';
import { Section } from '../../components/page';
import { type Column, Table } from '../../components/table';
import { Name, Prose } from '../../components/text';
import { bytes, count, UNKNOWN } from '../../format';
import type { PartitionMove, PartitionMoves } from '../../generated/responses';

function subject({ topic, partition }: PartitionMove): string {
  if (topic === '') return '(hidden)';
  return partition === null ? `queue ${topic}` : `${topic}/${partition}`;
}

function Status({ move: { status, size_bytes, copied_bytes } }: { move: PartitionMove }): VNode {
  if (copied_bytes === null) return <Prose text={status} />;
  return (
    <div class="move-status">
      <div>
        {size_bytes !== null && (
          <progress aria-label={status} max={size_bytes || 1} value={copied_bytes} />
        )}
        {bytes(copied_bytes)} copied
      </div>
    </div>
  );
}

const COLUMNS: Column<PartitionMove>[] = [
  { title: 'Partition', cell: (move) => <Name name={subject(move)} /> },
  { title: 'From', cell: (move) => `shard ${move.from}` },
  { title: 'To', cell: (move) => `shard ${move.to}` },
  { title: 'Size', cell: (move) => (move.size_bytes === null ? UNKNOWN : bytes(move.size_bytes)) },
  { title: 'Status', cell: (move) => <Status move={move} /> },
];

export function PartitionMovesSection({ moves, total }: PartitionMoves): VNode {
  return (
    <Section title="Partition moves">
      <Table
        label="Partition moves"
        columns={COLUMNS}
        rows={moves}
        rowKey={(move) => String(moves.indexOf(move))}
        empty="No partitions are moving."
      />
      {total > moves.length && (
        <p class="hint">
          <code>kontiki cluster describe</code> lists {count(total - moves.length)} more.
        </p>
      )}
    </Section>
  );
}
