// The last backup, the cluster's standby or former primary, and the grace period after a restore.

import type { VNode } from 'preact';
import { useApi } from '../../api';
import { graceEnd } from '../../components/grace';
import { Loaded, Section } from '../../components/page';
import { type Column, Table } from '../../components/table';
import { Badges, Facts, Name } from '../../components/text';
import { age, plural, time } from '../../format';
import type { Backups, Expiring, Grace } from '../../generated/responses';

/** The estimates are read from the leaders of all partitions. */
const EXPIRING_INTERVAL_MS = 30_000;

export function OverdueBackup({ backups }: { backups?: Backups | null }): VNode | null {
  if (!backups?.is_overdue) return null;
  const { last, age_max_s } = backups;
  return (
    <p class="caution">
      {last
        ? `The last backup is ${age(last.age_s)} old, and the limit is ${age(age_max_s)}.`
        : 'Backups are scheduled, but none is recorded.'}{' '}
      Check the job that runs <code>kontiki backup create</code>.
    </p>
  );
}

function cluster(id: string | null, remark = ''): VNode | undefined {
  if (id === null) return undefined;
  return (
    <>
      Cluster <Name name={id} />
      {remark}
    </>
  );
}

export function BackupFacts({ backups }: { backups: Backups }): VNode {
  const { last, age_max_s, is_overdue, standby, promoted_from } = backups;
  const lastBackup = (
    <>
      {last ? `${age(last.age_s)} ago, at ${time(last.time_ms)}` : 'None recorded'}{' '}
      {is_overdue && <Badges notes={[{ level: 'warning', text: 'overdue' }]} />}
    </>
  );
  return (
    <Section title="Backups">
      <div class="card">
        <Facts
          facts={[
            ['Last backup', lastBackup],
            ['Age limit', age_max_s === null ? undefined : age(age_max_s)],
            ['Standby', cluster(standby, ', as of the canceled switch')],
            ['Former primary', cluster(promoted_from)],
          ]}
        />
      </div>
    </Section>
  );
}

const NOUNS = { topic: 'record', queue: 'message', 'event store': 'event' };

const COLUMNS: Column<Expiring>[] = [
  {
    title: 'Name',
    cell: ({ name, kind }) => <Name name={name} page={kind === 'queue' ? '/queue' : '/topic'} />,
  },
  { title: 'Kind', cell: (row) => row.kind },
  {
    title: 'Deleted at the end',
    hint: 'Estimated',
    cell: ({ kind, expiring, also }) =>
      [...(expiring > 0 ? [plural(expiring, NOUNS[kind])] : []), ...also].join('; '),
  },
];

export function GracePeriod({ grace }: { grace: Grace }): VNode {
  const options = { intervalMs: EXPIRING_INTERVAL_MS };
  const state = useApi<{ rows: Expiring[]; has_more: boolean }>('grace', {}, options);
  return (
    <Section title="Grace period">
      <p class="information">
        Restored or promoted data that has expired is kept until the period ends {graceEnd(grace)}.
        To keep it longer, raise its limits. To receive a queue's held messages, run{' '}
        <code>kontiki grace deliver</code>.
      </p>
      <Loaded state={state}>
        {({ rows, has_more }) => (
          <>
            {(rows.length > 0 || !has_more) && (
              <Table
                label="Expiring data"
                columns={COLUMNS}
                rows={rows}
                rowKey={(row) => row.name}
                empty="None of the topics and queues that you may see loses data at the end."
              />
            )}
            {has_more && (
              <p class="hint">
                For all topics and queues, run <code>kontiki grace show</code>.
              </p>
            )}
          </>
        )}
      </Loaded>
    </Section>
  );
}
