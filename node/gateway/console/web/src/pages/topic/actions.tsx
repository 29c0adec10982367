// The changes that a user can make to a topic.

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { post } from '../../api';
import { Action, Field, type Values } from '../../components/action';
import { MessageFields, newContent } from '../../components/compose';
import { SettingsFields, settingChanges } from '../../components/settings';
import { Name } from '../../components/text';
import { bytes, plural } from '../../format';
import type { Topic } from '../../generated/responses';
import { navigate } from '../../router';
import { offsetText, type TopicProps } from './topic';

interface ChangeProps extends TopicProps {
  /** Called after the topic's records have changed. */
  onChange: () => void;
}

const partitionOf = ({ partition }: Values): number | null =>
  partition ? Number(partition) : null;

const allRecords = ({ records, bytes: size }: Topic): string =>
  records === null ? 'all records' : `all records (${plural(records, 'record')}, ${bytes(size)})`;

export function SendRecord({ name, topic, onChange }: ChangeProps): VNode {
  const send = async (values: Values, form: HTMLFormElement): Promise<string> => {
    const content = await newContent(values, form);
    const { partition, offset } = await post<{ partition: number; offset: string | null }>(
      'topic/send',
      { name, partition: partitionOf(values), content },
    );
    onChange();
    return `Stored in partition ${partition}${offset ? ` at offset ${offsetText(offset)}` : ''}.`;
  };
  return (
    <Action label="Send record" confirm="Send" isAllowed={topic.can.write} onSubmit={send}>
      <MessageFields destination={name} label="Value" allowsTombstone />
      <Field label="Partition" hint="If empty, the key decides. Without a key, it is 0.">
        <input name="partition" type="number" min={0} max={topic.partitions - 1} />
      </Field>
    </Action>
  );
}

function PurgeFields({ name, topic }: TopicProps): VNode {
  const [partition, setPartition] = useState('');
  const [before, setBefore] = useState('');
  const some = before ? `the records before offset ${before}` : 'all records';
  return (
    <>
      <Field label="Partition">
        <input
          name="partition"
          type="number"
          min={0}
          max={topic.partitions - 1}
          placeholder="All"
          required={before !== ''}
          onInput={(event) => setPartition(event.currentTarget.value)}
        />
      </Field>
      <Field label="Before offset" hint="Keeps this offset and later ones. Needs a partition.">
        <input
          name="before"
          inputMode="numeric"
          pattern="\d+"
          autocomplete="off"
          onInput={(event) => setBefore(event.currentTarget.value)}
        />
      </Field>
      <p class="caution">
        This permanently deletes{' '}
        {partition ? `${some} in partition ${partition}` : allRecords(topic)} of{' '}
        <Name name={name} />, even those that consumers have not read.
      </p>
    </>
  );
}

export function Purge({ name, topic, onChange }: ChangeProps): VNode {
  const purge = async (values: Values): Promise<undefined> => {
    const input = { name, partition: partitionOf(values), before: values.before || null };
    await post('topic/purge', input).finally(onChange);
  };
  return (
    <Action
      label="Purge"
      title="Delete records"
      confirm="Delete records"
      isAllowed={topic.can.delete}
      isDestructive
      typeName={name}
      onSubmit={purge}
    >
      <PurgeFields name={name} topic={topic} />
    </Action>
  );
}

export function DeleteTopic({ name, topic }: TopicProps): VNode {
  const remove = async (): Promise<undefined> => {
    await post('topic/delete', { name });
    navigate('/topics');
  };
  return (
    <Action
      label="Delete topic"
      title="Delete topic"
      confirm="Delete topic"
      isAllowed={topic.can.delete}
      isDestructive
      typeName={name}
      onSubmit={remove}
    >
      <p class="caution">
        This permanently deletes <Name name={name} /> with its settings and {allRecords(topic)}. Its
        producers and consumers will fail.
      </p>
    </Action>
  );
}

export function EditSettings({ name, topic }: TopicProps): VNode {
  const save = async (values: Values): Promise<undefined> => {
    const { set, reset } = settingChanges(values);
    if (Object.keys(set).length + reset.length > 0) await post('topic/alter', { name, set, reset });
  };
  return (
    <Action label="Edit settings" confirm="Save" isAllowed={topic.can.alter} onSubmit={save}>
      <p class="caution">A lower retention, or compaction, permanently deletes stored records.</p>
      <SettingsFields kind="topic" settings={topic.settings} />
    </Action>
  );
}

export function AddPartitions({ name, topic }: TopicProps): VNode {
  const add = async ({ total }: Values): Promise<undefined> => {
    await post('topic/add-partitions', { name, total: Number(total) });
  };
  return (
    <Action label="Add partitions" isAllowed={topic.can.add_partitions} onSubmit={add}>
      <Field label="New total" hint={`The topic has ${plural(topic.partitions, 'partition')}.`}>
        <input name="total" type="number" required min={topic.partitions + 1} max={10_000} />
      </Field>
      <p class="caution">
        Keys will map to other partitions, so new records of a key may be read before its old ones.
        Partitions cannot be removed.
      </p>
    </Action>
  );
}
