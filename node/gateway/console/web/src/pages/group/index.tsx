// One consumer group: its lag by partition, members and history.

import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { post, useApi } from '../../api';
import { Action } from '../../components/action';
import { HistoryCharts } from '../../components/chart';
import { Loaded, Page, Tabs } from '../../components/page';
import { Problems } from '../../components/problems';
import { Figures, Name } from '../../components/text';
import { age, count, plural } from '../../format';
import type { Group, Note } from '../../generated/responses';
import { navigate, useQuery } from '../../router';
import { ResetButton } from './reset';
import { FailedRecords, Members, Partitions } from './tables';

/** Each request looks up every partition, so a group with many is polled less often. */
const intervalFor = (partitions: number): number => 2_000 * Math.ceil((partitions + 1) / 250);

function Actions({ name, group }: { name: string; group: Group }): VNode {
  const remove = async (): Promise<null> => {
    await post('group/delete', { name });
    navigate('/groups');
    return null;
  };
  return (
    <>
      <ResetButton name={name} group={group} />
      <Action label="Delete group" isAllowed={group.can.delete} isDestructive onSubmit={remove}>
        <p>
          This deletes all committed offsets of <Name name={name} />. A consumer that joins later
          starts at its configured default position, and may skip or repeat records. The records
          themselves are kept.
          {group.failed !== null && ' Failed records can no longer be redriven.'}
        </p>
        {group.member_count > 0 && (
          <p class="caution">
            The group has {plural(group.member_count, 'active member')}. Stop its consumers first.
          </p>
        )}
      </Action>
    </>
  );
}

function notes({ state, failed }: Group): Note[] {
  const kind: Note[] = failed === null ? [] : [{ level: 'plain', text: 'share group' }];
  return [...kind, { level: state === 'rebalancing' ? 'notice' : 'plain', text: state }];
}

function Details({ name }: { name: string }): VNode {
  const { search, sort, page } = useQuery();
  const [intervalMs, setIntervalMs] = useState(intervalFor(0));
  const params = { name, search, sort, page };
  const state = useApi<Group>('group', params, { intervalMs, keepsData: true });
  const { data } = state;
  const total = data?.partitions.total ?? 0;
  useEffect(() => setIntervalMs(intervalFor(total)), [total]);
  return (
    <Page
      kind="Group"
      title={name}
      notes={data && notes(data)}
      actions={data && <Actions name={name} group={data} />}
    >
      <Loaded state={state}>
        {(group) => (
          <>
            <Problems problems={group.problems} />
            <Figures
              figures={[
                ['Lag', count(group.lag)],
                ['Oldest unread', age(group.oldest_s)],
                ['Members', count(group.member_count)],
                ['Partitions', count(total)],
              ]}
            />
            {group.failed !== null && <FailedRecords rows={group.failed} />}
            <Tabs
              tabs={{
                partitions: ['Partitions', () => <Partitions group={group} />],
                members: ['Members', () => <Members group={group} />],
                history: ['Charts', () => <HistoryCharts kind="group" name={name} />],
              }}
            />
          </>
        )}
      </Loaded>
    </Page>
  );
}

export function GroupPage(): VNode {
  const { name = '' } = useQuery();
  // The key keeps the figures and the previewed reset of one group from applying to another.
  return <Details key={name} name={name} />;
}
