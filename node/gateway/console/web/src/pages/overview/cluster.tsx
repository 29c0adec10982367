// The cluster's problems with advice, and its nodes.

import type { VNode } from 'preact';
import { Section } from '../../components/page';
import { type Column, Table } from '../../components/table';
import { Badges, Name, Prose } from '../../components/text';
import { age, bytes, count, UNKNOWN } from '../../format';
import type { Cluster, ClusterNode, Disk } from '../../generated/responses';

export function Problems({ cluster }: { cluster: Cluster }): VNode | null {
  const problems = cluster.problems.filter((problem) => !problem.is_role);
  if (problems.length === 0) return null;
  return (
    <Section title="Cluster problems">
      <ol class="overview-problems">
        {problems.map(({ level, text, advice, for_s }) => (
          <li key={text} class={level}>
            <h3>
              <Prose text={text} />
            </h3>
            <p>
              <Prose text={advice} />
            </p>
            <small class="muted">
              {level}, for {age(for_s)}
            </small>
          </li>
        ))}
      </ol>
    </Section>
  );
}

function DiskUse({ disk: { free, total, low } }: { disk: Disk }): VNode {
  return (
    <>
      <meter aria-label="Used disk space" max={total} value={total - free} />
      {bytes(free)} free {low && <Badges notes={[{ level: 'critical', text: 'low' }]} />}
    </>
  );
}

const COLUMNS: Column<ClusterNode>[] = [
  { title: 'Node', cell: (node) => node.name },
  { title: 'State', cell: (node) => <Badges notes={node.notes} /> },
  { title: 'Client address', cell: (node) => node.client_address },
  { title: 'Version', cell: (node) => node.version || UNKNOWN },
  { title: 'Shards led', isNumber: true, cell: (node) => count(node.leaders) },
  { title: 'Replicas', isNumber: true, cell: (node) => count(node.replicas) },
  { title: 'Disk', cell: ({ disk }) => (disk ? <DiskUse disk={disk} /> : UNKNOWN) },
];

export function Nodes({ cluster }: { cluster: Cluster | null }): VNode {
  return (
    <Section title="Nodes">
      <Table
        label="Nodes"
        columns={COLUMNS}
        rows={cluster?.nodes ?? []}
        rowKey={(node) => node.name}
        empty="Viewing nodes and their problems requires permission to describe the cluster."
      />
      {cluster?.id && (
        <p class="hint">
          Cluster id: <Name name={cluster.id} />
        </p>
      )}
    </Section>
  );
}
