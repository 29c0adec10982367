// A queue's consumers. The one that has held a message for longest comes first.

import type { VNode } from 'preact';
import { useApi } from '../../api';
import { Loaded, Section } from '../../components/page';
import { type Column, Table } from '../../components/table';
import { Name } from '../../components/text';
import { age, count, UNKNOWN } from '../../format';
import type { Consumer, Top } from '../../generated/responses';

const COLUMNS: Column<Consumer>[] = [
  { title: 'Address', cell: (it) => it.address || UNKNOWN },
  { title: 'Name', cell: (it) => (it.name ? <Name name={it.name} /> : UNKNOWN) },
  { title: 'Protocol', cell: (it) => it.protocol },
  {
    title: 'Last seen',
    cell: (it) => (it.seen_s === null ? 'connected' : `${age(it.seen_s)} ago`),
  },
  { title: 'Holds', isNumber: true, cell: (it) => count(it.leased) },
  { title: 'Oldest lease', isNumber: true, cell: (it) => age(it.held_s) },
];

export function Consumers({ name }: { name: string }): VNode {
  const state = useApi<Top<Consumer>>('queue/consumers', { name });
  return (
    <Section title="Consumers">
      <Loaded state={state}>
        {({ rows, total }) => (
          <>
            <Table
              label="Consumer list"
              columns={COLUMNS}
              rows={rows}
              rowKey={(row) => String(rows.indexOf(row))}
              empty="None is connected, or has polled in the last minute."
            />
            {total > rows.length && (
              <p class="hint">{count(total - rows.length)} more are not shown.</p>
            )}
          </>
        )}
      </Loaded>
    </Section>
  );
}
