// The list of queues.

import type { VNode } from 'preact';
import { Page } from '../../components/page';
import { type Column, List } from '../../components/table';
import { Badges, Name } from '../../components/text';
import { age, bytes, count, rate } from '../../format';
import type { QueueRow } from '../../generated/responses';
import { CreateQueue } from './create';

const figure = (
  title: string,
  sort: string,
  cell: (queue: QueueRow) => string,
  hint?: string,
): Column<QueueRow> => ({ title, sort, cell, hint, isNumber: true });

const COLUMNS: Column<QueueRow>[] = [
  {
    title: 'Queue',
    sort: 'name',
    cell: (queue) => (
      <>
        <Name name={queue.name} page="/queue" />
        <Badges notes={queue.notes} />
      </>
    ),
  },
  figure('Available', '-available', (it) => count(it.available), 'Can be received now'),
  {
    ...figure('Held', '-held', (it) => count(it.held), 'Expired, and kept by a grace period'),
    isNeededBy: (it) => Boolean(it.held),
  },
  figure('Oldest', '-oldest', (it) => age(it.oldest_s), 'Age of the oldest message'),
  figure('Leased', '-leased', (it) => count(it.leased), 'Delivered and not yet settled'),
  figure('Scheduled', '-scheduled', (it) => count(it.scheduled), 'Available at a later time'),
  figure('Moving', '-moving', (it) => count(it.moving), 'In transfer to another queue'),
  figure('Consumers', 'consumers', (it) => count(it.consumers)),
  figure('In/s', '-records_in', (it) => rate(it.flow?.records_in), 'Messages stored'),
  figure('Out/s', '-records_out', (it) => rate(it.flow?.records_out), 'Messages delivered'),
  figure('Stored', '-bytes', (it) => bytes(it.bytes), 'Total size of the stored messages'),
];

export function QueuesPage(): VNode {
  return (
    <Page title="Queues" actions={<CreateQueue />}>
      <List
        path="queues"
        label="Queues"
        columns={COLUMNS}
        rowKey={(queue) => queue.name}
        empty={
          <>
            No queues yet. Create one here, or run <code>kontiki queue create jobs</code>.
          </>
        }
      />
    </Page>
  );
}
