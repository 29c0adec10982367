// A record or event, and the groups and subscriptions that have passed it.

import type { VNode } from 'preact';
import { Section } from '../../components/page';
import { type Column, Table } from '../../components/table';
import { Badges, Facts, Name } from '../../components/text';
import { time } from '../../format';
import type { FoundRecord, Note, Reader } from '../../generated/responses';
import { href } from '../../router';

const PASSED: Note = { level: 'good', text: 'has passed it' };
const BEHIND: Note = { level: 'warning', text: 'has not passed it' };

const COLUMNS: Column<Reader>[] = [
  {
    title: 'Reader',
    cell: ({ kind, name }) => (
      <>
        <span class="kind">{kind}</span>{' '}
        <a
          href={
            kind === 'group' ? href('/group', { name }) : href('/subscriptions', { search: name })
          }
        >
          <Name name={name} />
        </a>
      </>
    ),
  },
  { title: 'Progress', cell: (reader) => <Badges notes={[reader.has_passed ? PASSED : BEHIND]} /> },
  { title: 'Next offset', isNumber: true, cell: (reader) => reader.next_offset },
];

export const recordId = ({ topic, partition, offset, stream }: FoundRecord): string =>
  stream === null ? `${topic}/${partition}/${offset}` : `${topic}@${BigInt(offset) + 1n}`;

export function RecordSection({ record }: { record: FoundRecord }): VNode {
  const { topic, stream, is_stored } = record;
  const streamLink =
    stream === null ? undefined : (
      <a href={href('/stream', { store: topic, name: stream })}>
        <Name name={stream} />
      </a>
    );
  return (
    <Section title={`${stream === null ? 'Record' : 'Event'} ${recordId(record)}`}>
      <Facts
        facts={[
          ['State', is_stored ? 'Stored' : 'Removed by retention, compaction or a deletion'],
          ['Topic', <Name key="topic" name={topic} page="/topic" />],
          ['Stream', streamLink],
          ['Timestamp', is_stored ? time(record.timestamp_ms) : undefined],
        ]}
      />
      <Table
        label={`Readers of ${recordId(record)}`}
        columns={COLUMNS}
        rows={record.readers}
        rowKey={({ kind, name }) => `${kind} ${name}`}
        empty="No group or subscription that you may describe has a position in this partition."
      />
    </Section>
  );
}
