// The buttons that redrive or delete the selected messages. Their dialogs have several steps, which
// `Action` does not support.

import type { ComponentChildren, VNode } from 'preact';
import { useState } from 'preact/hooks';
import { Dialog } from '../../components/action';
import type { Queue } from '../../generated/responses';
import { useSession } from '../../session';
import { DeleteMatching, DeleteMessages } from './delete';
import type { Selection } from './model';
import { RedriveForm } from './redrive';

interface BulkProps {
  queue: Queue;
  selection: Selection;
  /** Describes the selection, such as "3 selected". */
  scope: string;
  /** Called after messages were deleted. */
  onChange: () => void;
  /** Further buttons. */
  children: ComponentChildren;
}

/** A dialog keeps the selection that it was opened with. */
interface Opened extends Selection {
  verb: 'Redrive' | 'Delete';
  scope: string;
}

function Steps({
  queue,
  opened,
  onChange,
}: Pick<BulkProps, 'queue' | 'onChange'> & { opened: Opened }): VNode {
  const { verb, filter, ids } = opened;
  if (verb === 'Redrive') return <RedriveForm queue={queue} filter={filter} />;
  if (ids) return <DeleteMessages name={queue.name} ids={ids} onChange={onChange} />;
  return <DeleteMatching queue={queue} filter={filter} onChange={onChange} />;
}

export function Bulk({ queue, selection, scope, onChange, children }: BulkProps): VNode {
  const { session } = useSession();
  const [opened, setOpened] = useState<Opened>();
  const button = (verb: Opened['verb'], obstacle?: string): VNode => {
    const refusal = session?.write_refusal ?? obstacle;
    return (
      <button
        type="button"
        class={verb === 'Delete' ? 'risky' : undefined}
        disabled={refusal !== undefined}
        title={refusal}
        onClick={() => setOpened({ ...selection, verb, scope })}
      >
        {verb} {scope}
      </button>
    );
  };
  const isRunning = queue.redrives?.some((task) => task.is_active && !task.dry_run);
  const conflict = isRunning ? 'a redrive is running' : undefined;
  return (
    <>
      <div class="toolbar">
        {button('Redrive', queue.can.redrive ? conflict : 'permission required')}
        {button('Delete', queue.can.delete ? undefined : 'permission required')}
        {children}
      </div>
      {opened && (
        <Dialog title={`${opened.verb} ${opened.scope}`} onClose={() => setOpened(undefined)}>
          {!opened.ids && opened.filter && <pre>{opened.filter}</pre>}
          <Steps queue={queue} opened={opened} onChange={onChange} />
        </Dialog>
      )}
    </>
  );
}
