// All topics, with their sizes and throughput.

import type { VNode } from 'preact';
import { post } from '../../api';
import { Action, Field, type Values } from '../../components/action';
import { Page } from '../../components/page';
import { SettingsFields, settingChanges } from '../../components/settings';
import { type Column, List } from '../../components/table';
import { Name } from '../../components/text';
import { bytes, count, rate } from '../../format';
import type { TopicRow } from '../../generated/responses';
import { href, navigate } from '../../router';

const figure = (
  title: string,
  sort: string,
  cell: (row: TopicRow) => string,
  hint?: string,
): Column<TopicRow> => ({ title, sort, cell, hint, isNumber: true });

const COLUMNS: Column<TopicRow>[] = [
  { title: 'Topic', sort: 'name', cell: (row) => <Name name={row.name} page="/topic" /> },
  figure('Partitions', '-partitions', (row) => count(row.partitions)),
  figure('Records', '-records', (row) => count(row.records), 'Number of stored records'),
  figure('Stored', '-bytes', (row) => bytes(row.bytes), 'Total size of the stored records'),
  figure('In/s', '-records_in', (row) => rate(row.flow?.records_in), 'Records written per second'),
  figure(
    'Out/s',
    '-records_out',
    (row) => rate(row.flow?.records_out),
    'Records read per second by all consumers',
  ),
  figure('Bytes in/s', '-bytes_in', (row) => bytes(row.flow?.bytes_in)),
  figure('Bytes out/s', '-bytes_out', (row) => bytes(row.flow?.bytes_out)),
];

async function create({ name, partitions, ...others }: Values): Promise<undefined> {
  const settings = settingChanges(others).set;
  await post('topic/create', { name, partitions: Number(partitions), settings });
  navigate(href('/topic', { name }));
}

function CreateTopic(): VNode {
  return (
    <Action label="Create topic" confirm="Create" onSubmit={create}>
      <Field label="Name" hint="Letters, digits, dots, underscores and hyphens.">
        <input name="name" required maxLength={249} autocomplete="off" />
      </Field>
      <Field label="Partitions" hint="You can add partitions later, but not remove them.">
        <input name="partitions" type="number" required min={1} max={10_000} defaultValue="1" />
      </Field>
      <SettingsFields kind="topic" />
    </Action>
  );
}

export function TopicsPage(): VNode {
  return (
    <Page title="Topics" actions={<CreateTopic />}>
      <List
        path="topics"
        label="Topics"
        columns={COLUMNS}
        rowKey={(row) => row.name}
        empty={
          <>
            No topics. Create one here, or with <code>kontiki topic create NAME</code>.
          </>
        }
      />
    </Page>
  );
}
