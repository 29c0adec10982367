// A group's partitions and members.

import type { VNode } from 'preact';
import { type Column, Pager, Search, Table } from '../../components/table';
import { Name } from '../../components/text';
import { age, count, plural, UNKNOWN } from '../../format';
import type { Failed, Group, GroupPartition, Member } from '../../generated/responses';

const LAG_COLUMNS: Column<GroupPartition>[] = [
  {
    title: 'Partition',
    sort: 'name',
    cell: ({ topic, partition }) => (
      <>
        <Name name={topic} page="/topic" /> / {partition}
      </>
    ),
  },
  { title: 'Lag', sort: '-lag', isNumber: true, cell: (row) => count(row.lag) },
  {
    title: 'Oldest',
    sort: '-oldest',
    hint: 'Age of the oldest unread record',
    isNumber: true,
    cell: (row) => age(row.oldest_s),
  },
];

const SHARE_COLUMNS: Column<GroupPartition>[] = [
  ...LAG_COLUMNS,
  {
    title: 'Start',
    hint: 'Offset of the oldest record that is neither acknowledged nor failed',
    isNumber: true,
    cell: (row) => row.committed ?? UNKNOWN,
  },
  { title: 'End', hint: 'Last stable offset', isNumber: true, cell: (row) => row.end ?? UNKNOWN },
  {
    title: 'Waiting records',
    cell: ({ queue }) => (queue === null ? UNKNOWN : <Name name={queue} page="/queue" />),
  },
];

const PARTITION_COLUMNS: Column<GroupPartition>[] = [
  ...LAG_COLUMNS,
  {
    title: 'Committed',
    hint: 'Next offset to read. Without one, all records count as lag.',
    isNumber: true,
    cell: (row) => row.committed ?? 'none',
  },
  { title: 'End', hint: 'High watermark', isNumber: true, cell: (row) => row.end ?? UNKNOWN },
  { title: 'Owner', cell: ({ owner }) => (owner === null ? 'none' : <Name name={owner} />) },
];

export function Partitions({ group }: { group: Group }): VNode {
  const { rows, total, page, pages } = group.partitions;
  return (
    <>
      <Search label="Search topics" />
      {group.is_truncated && (
        <p class="caution">
          Only the first {count(total)} partitions are shown. For all, run{' '}
          <code>kontiki group describe</code>.
        </p>
      )}
      {group.lag === null && total > 0 && !group.is_truncated && (
        <p class="caution">The lag is unknown, because a partition's leader did not respond.</p>
      )}
      <Table
        label="Lag by partition"
        columns={group.failed === null ? PARTITION_COLUMNS : SHARE_COLUMNS}
        rows={rows}
        rowKey={(row) => `${row.topic}/${row.partition}`}
        empty={
          total > 0 ? 'Nothing matches.' : 'The group has no offsets in topics that you may see.'
        }
      />
      <Pager page={page} pages={pages} />
    </>
  );
}

const FAILED_COLUMNS: Column<Failed>[] = [
  { title: 'Topic', cell: ({ topic }) => <Name name={topic} page="/topic" /> },
  { title: 'Failed records', isNumber: true, cell: (row) => count(row.count) },
  { title: 'Inspect and redrive', cell: ({ queue }) => <Name name={queue} page="/queue" /> },
];

export function FailedRecords({ rows }: { rows: Failed[] }): VNode {
  return (
    <Table
      label="Failed records by topic"
      columns={FAILED_COLUMNS}
      rows={rows}
      rowKey={(row) => row.queue}
      empty="The group has not read a topic that you may see."
    />
  );
}

function Assignment({ member }: { member: Member }): VNode {
  return (
    <>
      {member.assignment.map(([topic, partitions]) => (
        <div key={topic}>
          <Name name={topic} page="/topic" />: {partitions}
        </div>
      ))}
      {member.more_topics > 0 && `and ${plural(member.more_topics, 'more topic')}`}
      {member.assignment.length === 0 && 'none'}
    </>
  );
}

const MEMBER_COLUMNS: Column<Member>[] = [
  { title: 'Member', cell: (member) => <Name name={member.id} /> },
  {
    title: 'Client id',
    cell: ({ client, instance }) => <Name name={instance ? `${client} (${instance})` : client} />,
  },
  { title: 'Host', cell: (member) => member.host },
  { title: 'Assigned partitions', cell: (member) => <Assignment member={member} /> },
];

export function Members({ group: { members, member_count } }: { group: Group }): VNode {
  return (
    <>
      <Table
        label="Members"
        columns={MEMBER_COLUMNS}
        rows={members}
        rowKey={(member) => member.id}
        empty="No members: no consumer is running in this group."
      />
      {member_count > members.length && (
        <p class="hint">
          Showing {count(members.length)} of {count(member_count)} members.
        </p>
      )}
    </>
  );
}
