// Changes to the queue as a whole: send a message, purge, delete, and edit the settings.

import type { VNode } from 'preact';
import { post } from '../../api';
import { Action, Field, type Values } from '../../components/action';
import { MessageFields, newContent } from '../../components/compose';
import { Section } from '../../components/page';
import { SettingsFields, SettingsTable, settingChanges } from '../../components/settings';
import { Name } from '../../components/text';
import { plural } from '../../format';
import type { Queue } from '../../generated/responses';
import { navigate } from '../../router';
import { setting } from './model';

interface Props {
  queue: Queue;
  /** Called after messages were added or removed. */
  onChange: () => void;
}

function Send({ queue, onChange }: Props): VNode {
  const isFifo = setting(queue, 'fifo') === 'true';
  const priorityMax = Number(setting(queue, 'priority_max'));
  const send = async (values: Values, form: HTMLFormElement): Promise<string> => {
    const { id, is_duplicate } = await post<{ id: string; is_duplicate: boolean }>('queue/send', {
      name: queue.name,
      content: await newContent(values, form),
      delay_ms: values.delay ? Math.round(Number(values.delay) * 1_000) : null,
      priority: Number(values.priority ?? 0),
      group: values.group ?? '',
    });
    onChange();
    return is_duplicate ? `Not stored: a duplicate of message ${id}.` : `Sent message ${id}.`;
  };
  return (
    <Action label="Send message" confirm="Send" isAllowed={queue.can.write} onSubmit={send}>
      <MessageFields destination={queue.name} />
      <Field label="Delay in seconds">
        <input name="delay" type="number" min={0} max={1e9} step="any" />
      </Field>
      {priorityMax > 0 && (
        <Field label="Priority" hint={`0 to ${priorityMax}. Higher is delivered first.`}>
          <input name="priority" type="number" min={0} max={priorityMax} />
        </Field>
      )}
      {(isFifo || setting(queue, 'fair_groups') === 'true') && (
        <Field label="Group">
          <input name="group" required={isFifo} autocomplete="off" />
        </Field>
      )}
    </Action>
  );
}

/** Describes the messages that a purge or a deletion removes. */
function contents({ stats }: Queue, includesLeased: boolean): string {
  const states = includesLeased ? 'available, scheduled and leased' : 'available and scheduled';
  const now = stats && stats.available + stats.scheduled + (includesLeased ? stats.leased : 0);
  return `all ${states} messages${now === null ? '' : ` (now ${plural(now, 'message')})`}`;
}

/** Both a purge and a deletion remove held messages. */
function Held({ queue: { stats } }: { queue: Queue }): VNode | null {
  if (!stats?.held) return null;
  return (
    <p class="caution">
      It also deletes {plural(stats.held, 'held message')}, which a grace period keeps after a
      restore.
    </p>
  );
}

function Kept({ queue: { stats } }: { queue: Queue }): VNode | null {
  if (!stats?.kept) return null;
  return <p class="caution">It also deletes {plural(stats.kept, 'kept message')}.</p>;
}

function Purge({ queue, onChange }: Props): VNode {
  const { name } = queue;
  const includesLeased = setting(queue, 'purge_scope') === 'all';
  const purge = async (): Promise<string> => {
    const { purged } = await post<{ purged: number }>('queue/purge', { name });
    onChange();
    return `Purged ${plural(purged, 'message')}.`;
  };
  return (
    <Action label="Purge" isAllowed={queue.can.delete} isDestructive onSubmit={purge}>
      <p>
        This permanently deletes {contents(queue, includesLeased)} from <Name name={name} />,
        whatever the filter. {!includesLeased && 'Leased messages stay.'}
      </p>
      <Held queue={queue} />
      <Kept queue={queue} />
      <p>Dead letters whose target is missing or full are also deleted.</p>
    </Action>
  );
}

function Delete({ queue }: { queue: Queue }): VNode {
  const { name } = queue;
  const remove = async (): Promise<undefined> => {
    await post('queue/delete', { name });
    navigate('/queues');
  };
  return (
    <Action
      label="Delete queue"
      isAllowed={queue.can.delete}
      isDestructive
      typeName={name}
      onSubmit={remove}
    >
      <p>This permanently deletes the queue, its bindings, and {contents(queue, true)}.</p>
      <Held queue={queue} />
      <Kept queue={queue} />
      {queue.is_dead_letter && (
        <p class="caution">The dead letters of other queues will have no target.</p>
      )}
    </Action>
  );
}

export function QueueActions(props: Props): VNode {
  return (
    <>
      <Send {...props} />
      <Purge {...props} />
      <Delete queue={props.queue} />
    </>
  );
}

export function Settings({ queue: { name, settings, can } }: { queue: Queue }): VNode {
  const save = async (values: Values): Promise<undefined> => {
    await post('queue/alter', { name, ...settingChanges(values) });
  };
  const edit = (
    <Action label="Edit settings" confirm="Save" isAllowed={can.alter} onSubmit={save}>
      <p class="caution">
        Limits apply to stored messages at once: a lower retention_ms or time_to_live_ms can remove
        them.
      </p>
      <SettingsFields kind="queue" settings={settings} />
    </Action>
  );
  return (
    <Section title="Settings" actions={edit}>
      <SettingsTable settings={settings} />
    </Section>
  );
}
