// The table of records that a scan has found.

import type { ComponentChildren, VNode } from 'preact';
import { Preview } from '../../components/message';
import { type Column, Table } from '../../components/table';
import { bytes, plural, time } from '../../format';
import type { TopicRecord } from '../../generated/responses';
import { hrefWith } from '../../router';
import { type Omitted, offsetText } from './topic';

const address = (record: TopicRecord): string => `${record.partition}-${record.offset}`;

const COLUMNS: Column<TopicRecord>[] = [
  {
    title: 'Offset',
    cell: (record) => (
      <a
        href={hrefWith({ record: address(record) })}
        aria-label={`Offset ${offsetText(record.offset)} in partition ${record.partition}`}
      >
        {offsetText(record.offset)}
      </a>
    ),
  },
  { title: 'Partition', cell: (record) => record.partition },
  { title: 'Time', cell: (record) => time(record.time_ms) },
  {
    title: 'Key',
    cell: (record) => (
      <span class="topic-key">
        <Preview content={record.key} absent="none" />
      </span>
    ),
  },
  {
    title: 'Value',
    cell: (record) => (
      <span class="topic-value">
        <Preview content={record.value} />
      </span>
    ),
  },
  { title: 'Size', isNumber: true, cell: (record) => bytes(record.value?.bytes ?? 0) },
];

interface RecordTableProps {
  rows: TopicRecord[];
  omitted: Omitted;
  empty: ComponentChildren;
}

export function RecordTable({ rows, omitted, empty }: RecordTableProps): VNode {
  const { unavailable = 0, deleted = 0, withheld = 0 } = omitted;
  return (
    <>
      {unavailable > 0 && (
        <p class="caution">
          This list is incomplete: no response for {plural(unavailable, 'partition')}.
        </p>
      )}
      {deleted > 0 && (
        <p class="caution">
          Deleted before they could be shown: up to {plural(deleted, 'record')}.
        </p>
      )}
      {withheld > 0 && (
        <p class="caution">
          An <a href="/transactions">open transaction</a> holds back up to{' '}
          {plural(withheld, 'record')}. Select Uncommitted to include them.
        </p>
      )}
      <Table label="Records" columns={COLUMNS} rows={rows} rowKey={address} empty={empty} />
    </>
  );
}
