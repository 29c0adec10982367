// Consumer groups with their members and total lag.

import { Fragment, type VNode } from 'preact';
import { useApi } from '../../api';
import { Page } from '../../components/page';
import { type Column, List } from '../../components/table';
import { Badges, Name } from '../../components/text';
import { count, UNKNOWN } from '../../format';
import type { GroupRow, Groups } from '../../generated/responses';

function Topics({ group }: { group: GroupRow }): VNode {
  return (
    <>
      {group.topics.map((topic, at) => (
        <Fragment key={topic}>
          {at > 0 && ', '}
          <Name name={topic} page="/topic" />
        </Fragment>
      ))}
      {group.more_topics > 0 && ` and ${count(group.more_topics)} more`}
    </>
  );
}

const COLUMNS: Column<GroupRow>[] = [
  {
    title: 'Group',
    sort: 'name',
    cell: (group) => (
      <>
        <Name name={group.name} page="/group" />
        <Badges notes={group.notes} />
      </>
    ),
  },
  {
    title: 'Lag',
    sort: '-lag',
    hint: 'Records after the committed offsets',
    isNumber: true,
    cell: (group) => count(group.lag),
  },
  { title: 'Members', sort: '-members', isNumber: true, cell: (group) => count(group.members) },
  { title: 'State', cell: (group) => group.state },
  {
    title: 'Topics',
    cell: (group) => (group.topics.length > 0 ? <Topics group={group} /> : UNKNOWN),
  },
];

export function GroupsPage(): VNode {
  const { data } = useApi<Groups>('groups', { size: 1 });
  const isIncomplete = data?.is_complete === false;
  return (
    <Page title="Consumer groups">
      {isIncomplete && (
        <p class="caution">Groups may be missing, because not all shards have reported theirs.</p>
      )}
      <List
        path="groups"
        label="Groups"
        columns={COLUMNS}
        rowKey={(group) => group.name}
        empty={
          isIncomplete ? (
            'No group has been reported.'
          ) : (
            <>
              No consumer groups. A group appears when its first consumer starts, as with{' '}
              <code>kontiki consume TOPIC --group NAME</code>.
            </>
          )
        }
      />
    </Page>
  );
}
