// The subjects of the schema registry.

import type { VNode } from 'preact';
import { Page } from '../../components/page';
import { type Column, List } from '../../components/table';
import { Badges, Name } from '../../components/text';
import { count, time } from '../../format';
import type { SubjectRow } from '../../generated/responses';

const COLUMNS: Column<SubjectRow>[] = [
  {
    title: 'Subject',
    sort: 'name',
    cell: ({ name, versions }) => (
      <>
        <Name name={name} page="/schema" />
        <Badges notes={versions > 0 ? [] : [{ level: 'notice', text: 'deleted' }]} />
      </>
    ),
  },
  { title: 'Format', cell: (subject) => subject.format },
  {
    title: 'Versions',
    sort: '-versions',
    hint: 'Versions that are not deleted',
    isNumber: true,
    cell: (subject) => count(subject.versions),
  },
  { title: 'Latest', isNumber: true, cell: (subject) => subject.latest },
  {
    title: 'Registered',
    sort: '-changed',
    hint: 'Time of the latest version',
    cell: (subject) => time(subject.created_ms),
  },
  { title: 'Compatibility', cell: (subject) => subject.compatibility },
];

export function SchemasPage(): VNode {
  return (
    <Page title="Schemas">
      <List
        path="schemas"
        intervalMs={10_000}
        label="Subjects"
        columns={COLUMNS}
        rowKey={(subject) => subject.name}
        empty={
          <>
            No subjects found. Add one with{' '}
            <code>kontiki schema register orders-value order.avsc</code>.
          </>
        }
      />
    </Page>
  );
}
