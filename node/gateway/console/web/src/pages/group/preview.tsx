// The effect of a reset: old and new offsets and lag.

import type { VNode } from 'preact';
import { type Column, Table } from '../../components/table';
import { Name } from '../../components/text';
import { count, plural } from '../../format';
import type { OffsetChange } from '../../generated/responses';

const ROWS_MAX = 100;

const COLUMNS: Column<OffsetChange>[] = [
  { title: 'Partition', cell: (row) => <Name name={`${row.topic} / ${row.partition}`} /> },
  { title: 'Old offset', isNumber: true, cell: (row) => row.before ?? 'none' },
  { title: 'New offset', isNumber: true, cell: (row) => row.offset },
  { title: 'Old lag', isNumber: true, cell: (row) => count(row.lag_before) },
  { title: 'New lag', isNumber: true, cell: (row) => count(row.lag) },
];

const distance = (change: OffsetChange): number => change.lag - change.lag_before;

export function Preview({ changes }: { changes: OffsetChange[] }): VNode {
  const total = (sign: number): number =>
    changes.reduce((sum, change) => sum + Math.max(0, sign * distance(change)), 0);
  const clamped = changes.filter((change) => change.is_clamped).length;
  const isLong = changes.length > ROWS_MAX;
  const rows = isLong
    ? [...changes].sort((a, b) => Math.abs(distance(b)) - Math.abs(distance(a))).slice(0, ROWS_MAX)
    : changes;
  return (
    <>
      <p role="status">
        The group will skip <b>{plural(total(-1), 'record')}</b> and read{' '}
        <b>{plural(total(1), 'record')}</b> again.
        {clamped > 0 &&
          ` In ${plural(clamped, 'partition')}, the offset was out of range and became the ` +
            'nearest valid one.'}
        {isLong && ` These are the ${ROWS_MAX} largest of ${count(changes.length)} changes.`}
      </p>
      <Table
        label="Preview"
        columns={COLUMNS}
        rows={rows}
        rowKey={(row) => `${row.topic}/${row.partition}`}
        empty="No partition is selected."
      />
    </>
  );
}
