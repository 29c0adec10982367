// The autopilot's mode, and the running and waiting replica moves.

import type { VNode } from 'preact';
import { Section } from '../../components/page';
import { type Column, Table } from '../../components/table';
import { Badges, Facts, Prose } from '../../components/text';
import { bytes, count, plural, UNKNOWN } from '../../format';
import type { Autopilot, CopyProgress, Note, ReplicaMove } from '../../generated/responses';
import './shards.css';

const MODES = {
  off: 'only rebuilds lost replicas, and drains nodes that are being removed',
  repair: 'replaces the replicas of nodes that stay down, and adds missing replicas',
  balance: 'repairs shards, separates racks, relieves full disks and fills new nodes',
};

const nodes = (ids: number[]): string => ids.map((id) => `node ${id}`).join(', ') || UNKNOWN;

function state(move: ReplicaMove): Note {
  if (move.is_blocked) return { level: 'warning', text: 'blocked' };
  return move.is_started
    ? { level: 'notice', text: 'running' }
    : { level: 'plain', text: 'waiting' };
}

function Progress({ copy }: { copy: CopyProgress }): VNode {
  const { node, sent_bytes: sent, remaining_bytes: remaining } = copy;
  const total = remaining === null ? null : sent + remaining;
  return (
    <div>
      {total !== null && (
        <progress aria-label={`Copy to node ${node}`} max={total || 1} value={sent} />
      )}
      {bytes(sent)}
      {total !== null && ` of ${bytes(total)}`} copied to node {node}
    </div>
  );
}

function Status({ move: { copies, waits_for } }: { move: ReplicaMove }): VNode {
  return (
    <div class="move-status">
      {copies.map((copy) => (
        <Progress key={copy.node} copy={copy} />
      ))}
      {waits_for && <Prose text={`Waits for ${waits_for}`} />}
      {!waits_for && copies.length === 0 && 'Catching up from the log'}
    </div>
  );
}

const COLUMNS: Column<ReplicaMove>[] = [
  {
    title: 'Move',
    cell: (move) => (
      <>
        Shard {move.shard} <Badges notes={[state(move)]} />
      </>
    ),
  },
  { title: 'From', cell: (move) => nodes(move.from) },
  { title: 'To', hint: 'Chosen when the move starts', cell: (move) => nodes(move.to) },
  { title: 'Reason', cell: (move) => move.reason.replaceAll('_', ' ') },
  { title: 'Status', cell: (move) => <Status move={move} /> },
];

export function AutopilotSection({ autopilot }: { autopilot: Autopilot }): VNode {
  const { mode, pinned, moves, moves_total } = autopilot;
  const [action, command] =
    mode === 'off'
      ? ['To enable', '`kontiki cluster autopilot balance`']
      : ['To pause', '`kontiki cluster autopilot off`; running moves continue'];
  const pins = `${plural(pinned, 'shard')}, until the next \`kontiki cluster rebalance\``;
  return (
    <Section title="Autopilot">
      <Facts
        facts={[
          ['Mode', `${mode}: ${MODES[mode]}`],
          [action, <Prose text={command} />],
          ['Pinned', pinned > 0 ? <Prose text={pins} /> : undefined],
        ]}
      />
      <Table
        label="Replica moves"
        columns={COLUMNS}
        rows={moves}
        rowKey={(move) => `${move.shard} ${move.from} ${move.to} ${move.reason}`}
        empty="No replicas are moving."
      />
      {moves_total > moves.length && (
        <p class="hint">
          <code>kontiki cluster autopilot</code> lists {count(moves_total - moves.length)} more.
        </p>
      )}
    </Section>
  );
}
