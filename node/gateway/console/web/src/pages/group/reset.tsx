// Resets a group's offsets in two steps. The second commits exactly the offsets of the preview.

import type { VNode } from 'preact';
import { useRef, useState } from 'preact/hooks';
import { post, toApiError } from '../../api';
import { CloseButton, Dialog, Field, type Values, valuesOf } from '../../components/action';
import { ErrorText } from '../../components/text';
import { plural } from '../../format';
import type { Group, OffsetChange } from '../../generated/responses';
import { useSession } from '../../session';
import { Preview } from './preview';

interface ResetProps {
  name: string;
  group: Group;
}

function target({ to, value }: Values): string | object {
  if (to === 'time') return { time_ms: new Date(value).getTime() };
  if (to === 'offset') return { offset: value };
  if (to === 'shift') return { shift: Number(value) };
  return to;
}

function TargetFields(): VNode {
  const [to, setTo] = useState('earliest');
  return (
    <>
      <Field label="Reset to">
        <select name="to" onChange={(event) => setTo(event.currentTarget.value)}>
          <option value="earliest">Earliest record</option>
          <option value="latest">Latest (skip all records)</option>
          <option value="time">A time</option>
          <option value="offset">An offset</option>
          <option value="shift">Shift the offsets</option>
        </select>
      </Field>
      {to === 'time' && (
        <Field label="Local time">
          <input name="value" type="datetime-local" step="1" required />
        </Field>
      )}
      {to === 'offset' && (
        <Field label="New offset">
          <input name="value" inputMode="numeric" pattern="[0-9]+" required />
        </Field>
      )}
      {to === 'shift' && (
        <Field label="Records to shift by" hint="A negative number moves back.">
          <input name="value" type="number" required />
        </Field>
      )}
    </>
  );
}

function ScopeFields({ group }: { group: Group }): VNode {
  const topics = [...new Set(group.partitions.rows.map((row) => row.topic))];
  return (
    <div class="pair">
      <Field label="Topic" hint="Empty: all topics that the group reads">
        <input name="topic" list="group-topics" autocomplete="off" />
      </Field>
      <Field label="Partition number" hint="Empty: all partitions of the topic">
        <input name="partition" type="number" min="0" />
      </Field>
      <datalist id="group-topics">
        {topics.map((topic) => (
          <option key={topic} value={topic} />
        ))}
      </datalist>
    </div>
  );
}

interface ResetState {
  changes?: OffsetChange[];
  /** Whether `changes` replaces a preview that was out of date. */
  isRenewed?: boolean;
  error?: Error;
  isBusy?: boolean;
  reset?: number;
}

function preview(name: string, values: Values): Promise<{ changes: OffsetChange[] }> {
  const topic = values.topic || null;
  const partition = values.partition ? Number(values.partition) : null;
  return post('group/preview-reset', { name, topic, partition, to: target(values) });
}

const oldOffsets = (changes: OffsetChange[]): string =>
  JSON.stringify(changes.map(({ topic, partition, before }) => [topic, partition, before]));

async function apply(name: string, values: Values, changes: OffsetChange[]): Promise<ResetState> {
  // After a further commit, the same offsets would skip or repeat other records than were shown.
  const current = await preview(name, values);
  if (oldOffsets(current.changes) !== oldOffsets(changes)) return { ...current, isRenewed: true };
  const offsets = changes.map(({ topic, partition, offset }) => ({ topic, partition, offset }));
  return post('group/reset', { name, offsets });
}

function ResetForm({ name, group }: ResetProps): VNode {
  const [{ changes, isRenewed, error, isBusy, reset }, setState] = useState<ResetState>({});
  // Counts edits, so that a preview of earlier values is discarded.
  const edits = useRef(0);
  const run = async (step: () => Promise<ResetState>): Promise<void> => {
    if (isBusy) return;
    const edit = edits.current;
    setState({ changes, isBusy: true });
    const next: ResetState = await step().catch((thrown) => ({ error: toApiError(thrown) }));
    setState(next.changes && edit !== edits.current ? {} : next);
  };
  const onInput = (): void => {
    edits.current += 1;
    setState({ isBusy });
  };
  return (
    <form
      onInput={onInput}
      onSubmit={(event) => {
        event.preventDefault();
        const values = valuesOf(event.currentTarget);
        run(() => preview(name, values));
      }}
    >
      {group.member_count > 0 && (
        <p class="caution">
          The group has {plural(group.member_count, 'active member')}. Stop its consumers before you
          apply a reset.
        </p>
      )}
      <TargetFields />
      <ScopeFields group={group} />
      {isRenewed && (
        <p class="caution" role="alert">
          Nothing was reset, because the group's offsets changed after the preview. Check the new
          one.
        </p>
      )}
      {changes && <Preview changes={changes} />}
      {reset !== undefined && <p role="status">Reset {plural(reset, 'offset')}.</p>}
      <ErrorText error={error} />
      <div class="actions">
        <CloseButton />
        <button type="submit" class={changes ? undefined : 'primary'} aria-busy={isBusy}>
          Preview
        </button>
        {changes && (
          <button
            type="button"
            class="destructive"
            onClick={({ currentTarget: { form } }) =>
              form && run(() => apply(name, valuesOf(form), changes))
            }
          >
            Apply to {plural(changes.length, 'partition')}
          </button>
        )}
      </div>
    </form>
  );
}

export function ResetButton({ name, group }: ResetProps): VNode {
  const { session } = useSession();
  const [isOpen, setOpen] = useState(false);
  const refusal = session?.write_refusal ?? (group.can.reset ? undefined : 'permission required');
  return (
    <>
      <button
        type="button"
        disabled={!session || refusal !== undefined}
        title={refusal}
        onClick={() => setOpen(true)}
      >
        Reset offsets
      </button>
      {isOpen && (
        <Dialog title="Reset offsets" onClose={() => setOpen(false)}>
          <ResetForm name={name} group={group} />
        </Dialog>
      )}
    </>
  );
}
