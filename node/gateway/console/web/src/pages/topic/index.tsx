// One topic: its figures, records, partitions, consumers, charts and settings.

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useApi } from '../../api';
import { HistoryCharts } from '../../components/chart';
import { GraceNotice } from '../../components/grace';
import { Owner } from '../../components/owner';
import { Contents, Loaded, Page, Section, Tabs } from '../../components/page';
import { SettingsTable } from '../../components/settings';
import { Figures, Unresponsive } from '../../components/text';
import { bytes, count, plural, rate } from '../../format';
import type { Note, Topic } from '../../generated/responses';
import { href, useQuery } from '../../router';
import { DeleteTopic, EditSettings, Purge, SendRecord } from './actions';
import { Consumers } from './consumers';
import { Partitions } from './partitions';
import { Records } from './records';
import { SIZES_INTERVAL_MS, type TopicProps } from './topic';
import './topic.css';

const setting = (topic: Topic, name: string): string =>
  topic.settings.find((one) => one.name === name)?.value ?? '';

function notes(topic: Topic): Note[] {
  const all: [boolean, Note][] = [
    [
      topic.unavailable > 0,
      { level: 'critical', text: `${plural(topic.unavailable, 'partition')} unavailable` },
    ],
    [setting(topic, 'cleanup_policy').includes('compact'), { level: 'notice', text: 'compacted' }],
    [setting(topic, 'event_store') === 'true', { level: 'notice', text: 'event store' }],
  ];
  return all.filter(([applies]) => applies).map(([, note]) => note);
}

function Details({ changes, ...props }: TopicProps & { changes: number }): VNode {
  const { name, topic } = props;
  const subject = setting(topic, 'schema_subject');
  // Compaction removes records, but not their offsets.
  const hasGaps = setting(topic, 'cleanup_policy').includes('compact');
  const records = (): VNode => (
    <Contents>
      <Records {...props} changes={changes} />
    </Contents>
  );
  const settings = (): VNode => (
    <Section title="Settings" actions={<EditSettings {...props} />}>
      {subject && (
        <p>
          Values must match <a href={href('/schema', { name: subject })}>their schema</a>.
        </p>
      )}
      <SettingsTable settings={topic.settings} />
    </Section>
  );
  return (
    <>
      <Owner owner={topic.owner} />
      <Unresponsive nodes={topic.silent} />
      <GraceNotice grace={topic.grace} />
      <Figures
        figures={[
          [hasGaps ? 'Records, at most' : 'Records', count(topic.records)],
          ['Stored', bytes(topic.bytes)],
          ['Partitions', count(topic.partitions)],
          ['In/s', rate(topic.flow?.records_in)],
          ['Out/s', rate(topic.flow?.records_out)],
        ]}
      />
      <Tabs
        tabs={{
          records: ['Records', records],
          partitions: ['Partitions', () => <Partitions {...props} />],
          consumers: ['Consumers', () => <Consumers name={name} />],
          charts: ['Charts', () => <HistoryCharts kind="topic" name={name} />],
          settings: ['Settings', settings],
        }}
      />
    </>
  );
}

export function TopicPage(): VNode {
  const { name = '' } = useQuery();
  const state = useApi<Topic>(name ? 'topic' : null, { name }, { intervalMs: SIZES_INTERVAL_MS });
  const [changes, setChanges] = useState(0);
  if (!name) {
    return (
      <Page title="Topic">
        <p class="empty">
          Choose a topic from <a href="/topics">the list</a>.
        </p>
      </Page>
    );
  }
  const topic = state.data;
  const onChange = (): void => setChanges((old) => old + 1);
  const actions = topic && (
    <>
      <SendRecord name={name} topic={topic} onChange={onChange} />
      <Purge name={name} topic={topic} onChange={onChange} />
      <DeleteTopic name={name} topic={topic} />
    </>
  );
  return (
    <Page kind="Topic" title={name} notes={topic && notes(topic)} actions={actions}>
      <Loaded state={state}>
        {(loaded) => <Details name={name} topic={loaded} changes={changes} />}
      </Loaded>
    </Page>
  );
}
