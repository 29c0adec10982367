// The first page: whether the cluster is healthy, what is blocked or behind, and what to do.

import type { VNode } from 'preact';
import { useApi } from '../../api';
import { HistoryCharts } from '../../components/chart';
import { Loaded, Page, Section } from '../../components/page';
import { Figures, Unresponsive } from '../../components/text';
import { count, rate, UNKNOWN } from '../../format';
import type { Overview, Totals } from '../../generated/responses';
import { useSession } from '../../session';
import { Attention } from './attention';
import { Backlogs } from './backlogs';
import { BackupFacts, GracePeriod, OverdueBackup } from './backups';
import { Nodes, Problems } from './cluster';
import './overview.css';

/** Says that all is well only if current and complete figures show it. */
function Verdict({ overview, isFresh }: { overview: Overview; isFresh: boolean }): VNode | null {
  const { cluster, attention, silent, is_complete, backups, grace } = overview;
  if (silent.length > 0) return <Unresponsive nodes={silent} />;
  if (!is_complete) {
    return <p class="caution">Some figures have not been reported, so problems may be missing.</p>;
  }
  if (!isFresh || attention.length > 0 || cluster?.problems.length) return null;
  if (grace || backups?.is_overdue) return null;
  return (
    <p class="overview-healthy">
      {cluster
        ? `Nothing needs attention. All ${count(cluster.shards)} shards have a leader and all ` +
          'their replicas.'
        : 'None of the queues, groups and subscriptions that you may see needs attention.'}
    </p>
  );
}

function Summary({
  overview: { topics, queues, groups, is_complete },
}: {
  overview: Overview;
}): VNode {
  // A sum covers only the objects that were reported.
  const atLeast = (text: string): string => (is_complete || text === UNKNOWN ? text : `≥ ${text}`);
  // Without any topic or queue, a missing sum is 0, not unknown.
  const of = (totals: Totals, sum?: number | null, format = count): string =>
    totals.count === 0 ? '0' : atLeast(format(sum));
  const held: [string, string][] = queues.held ? [['Held', of(queues, queues.held)]] : [];
  return (
    <Section title="Activity">
      <Figures
        figures={[
          ['Topics', count(topics.count)],
          ['Produced/s', of(topics, topics.flow?.records_in, rate)],
          ['Read/s', of(topics, topics.flow?.records_out, rate)],
          ['Groups', atLeast(count(groups))],
        ]}
      />
      <Figures
        figures={[
          ['Queues', count(queues.count)],
          ['Sent/s', of(queues, queues.flow?.records_in, rate)],
          ['Delivered/s', of(queues, queues.flow?.records_out, rate)],
          ['Available', of(queues, queues.available)],
          ['Leased', of(queues, queues.leased)],
          ['Scheduled', of(queues, queues.scheduled)],
          ...held,
          ['Dead letters', of(queues, queues.dead_letters)],
        ]}
      />
    </Section>
  );
}

function Data({ overview }: { overview: Overview }): VNode {
  return (
    <>
      <Attention findings={overview.attention} />
      {overview.grace && <GracePeriod grace={overview.grace} />}
      <Summary overview={overview} />
      {overview.cluster && <HistoryCharts kind="cluster" isCompact />}
      <Backlogs lists={overview} />
      {overview.backups && <BackupFacts backups={overview.backups} />}
    </>
  );
}

export function OverviewPage(): VNode {
  const state = useApi<Overview>('overview');
  const { isStale } = useSession();
  const hasData = state.data?.has_data ?? true;
  return (
    <Page title="Overview">
      <Loaded state={state}>
        {(overview) => (
          <>
            {hasData && <Verdict overview={overview} isFresh={!state.error && !isStale} />}
            <OverdueBackup backups={overview.backups} />
            {overview.cluster && <Problems cluster={overview.cluster} />}
            {hasData && <Data overview={overview} />}
            <Nodes cluster={overview.cluster} />
          </>
        )}
      </Loaded>
    </Page>
  );
}
