// Previews a redrive with a dry run, and then starts it.

import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { get, post, toApiError } from '../../api';
import { CloseButton, Field, valuesOf } from '../../components/action';
import { ScanProgress } from '../../components/scan';
import { type Column, Table } from '../../components/table';
import { ErrorText, Name } from '../../components/text';
import { count, plural } from '../../format';
import type { Queue, Redrive, ScanPart } from '../../generated/responses';
import { useSummary, withRemaining } from './summary';

const DESTINATIONS_SHOWN = 20;

interface Props {
  queue: Queue;
  filter: string;
}

const COLUMNS: Column<[string, number]>[] = [
  { title: 'Original queue', cell: ([name]) => (name ? <Name name={name} /> : 'None') },
  { title: 'Matching messages', isNumber: true, cell: ([, messages]) => count(messages) },
];

function Destinations({ queue, filter }: Props): VNode {
  const scan = useSummary(queue.name, filter);
  const origins = new Map<string, number>();
  for (const group of scan.rows) {
    origins.set(group.origin, (origins.get(group.origin) ?? 0) + group.count);
  }
  const rows = [...origins].sort(([, one], [, other]) => other - one);
  const hidden = rows.length - DESTINATIONS_SHOWN;
  return (
    <>
      <Table
        label="Destinations"
        columns={COLUMNS}
        rows={rows.slice(0, DESTINATIONS_SHOWN)}
        rowKey={([name]) => name}
        empty="No matching message found."
      />
      {hidden > 0 && <p class="hint">Queues that are not shown: {count(hidden)}.</p>}
      {scan.next !== null && <ScanProgress scan={withRemaining(scan, queue)} />}
    </>
  );
}

function DryRun({ task }: { task?: Redrive }): VNode {
  if (!task || task.is_active) {
    return <progress aria-label="Preview" max={task?.total || 1} value={task?.examined ?? 0} />;
  }
  const { moved, stranded, filter_errors, target, status, failure } = task;
  if (status !== 'completed') {
    return <ErrorText error={new Error(failure ?? `The preview has ended: ${status}.`)} />;
  }
  return (
    <>
      <p>
        Would move <strong>{plural(moved, 'message')}</strong> to{' '}
        {target ? <Name name={target} /> : 'their original queues'}, with their due and expiry
        times. While a target is full, the redrive waits for room.
      </p>
      {stranded > 0 && (
        <p class="caution">
          {plural(stranded, 'message')} would stay: leased, held, an expired request, or without a
          target that can keep its size and due time.
        </p>
      )}
      {filter_errors > 0 && (
        <p class="caution">
          The filter fails on {plural(filter_errors, 'message')}, which would stay.
        </p>
      )}
    </>
  );
}

interface Preview {
  number: string;
  /** Selects no message that arrived after the preview, also if a redrive is repeated. */
  filter: string;
}

async function startPreview(name: string, selection: string, target: string): Promise<Preview> {
  // Without a cursor, this returns the offset after the newest message.
  const { next } = await get<ScanPart<unknown>>('queue/follow', { name });
  const filter = `meta.offset < ${next}${selection && ` && (${selection})`}`;
  const input = { name, filter, target, dry_run: true };
  const { number } = await post<{ number: string }>('queue/redrive', input);
  return { number, filter };
}

export function RedriveForm({ queue, filter }: Props): VNode {
  const { name } = queue;
  const [state, setState] = useState<{ preview?: Preview; isBusy?: boolean; error?: Error }>({});
  const { preview, isBusy, error } = state;
  const number = preview?.number;
  const task = queue.redrives?.find((it) => it.number === number);
  const moved = task?.status === 'completed' ? task.moved : undefined;
  const isCounting = number !== undefined && (!task || task.is_active);
  // A queue runs one redrive at a time, so an abandoned preview must not continue.
  const counting = useRef<string | undefined>(undefined);
  counting.current = isCounting ? number : undefined;
  useEffect(
    () => () => {
      // If this fails, the page shows the preview with a button that cancels it.
      const input = { name, number: counting.current };
      if (input.number) post('queue/cancel-redrive', input).catch(() => {});
    },
    [],
  );
  const submit = async (form: HTMLFormElement): Promise<void> => {
    if (isBusy || isCounting) return;
    const { target, rate } = valuesOf(form);
    setState({ preview, isBusy: true });
    try {
      if (!preview || moved === undefined) {
        setState({ preview: await startPreview(name, filter, target) });
      } else {
        // With `max`, the redrive moves no more messages than the preview has shown.
        const limits = { filter: preview.filter, per_second: Number(rate), max: moved };
        await post('queue/redrive', { name, target, ...limits });
        form.closest('dialog')?.close();
      }
    } catch (thrown) {
      setState({ preview, error: toApiError(thrown) });
    }
  };
  return (
    <form
      onSubmit={(event) => {
        event.preventDefault();
        submit(event.currentTarget);
      }}
    >
      <Field label="Target queue" hint="Empty: the queue in which each message failed.">
        <input
          name="target"
          autocomplete="off"
          readOnly={isBusy || isCounting}
          onInput={() => setState({})}
        />
      </Field>
      <Field label="Messages per second">
        <input name="rate" type="number" min={1} max={1e9} placeholder="unlimited" />
      </Field>
      <div role="status">{number && <DryRun task={task} />}</div>
      {preview && task && !task.target && <Destinations queue={queue} filter={preview.filter} />}
      <ErrorText error={error} />
      <div class="actions">
        <CloseButton label="Cancel" />
        <button
          type="submit"
          class="primary"
          disabled={moved === 0}
          aria-busy={isBusy || isCounting}
        >
          {moved === undefined ? 'Preview' : `Redrive ${plural(moved, 'message')}`}
        </button>
      </div>
    </form>
  );
}
