// Buttons that make a change after a confirmation dialog, and the fields of their forms.

import type { ComponentChildren, VNode } from 'preact';
import { useEffect, useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { toApiError } from '../api';
import { useSession } from '../session';
import { enteredName } from './content';
import { ErrorText, Name } from './text';

interface DialogProps {
  title: string;
  onClose: () => void;
  children: ComponentChildren;
}

/** A modal dialog that is open while it is rendered. */
export function Dialog({ title, onClose, children }: DialogProps): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  useEffect(() => {
    const opener = document.activeElement as HTMLElement;
    dialog.current?.showModal();
    // The browser restores the focus only if the dialog is closed before it is removed.
    return () => {
      if (document.activeElement !== document.body) return;
      (opener.isConnected ? opener : document.querySelector('main'))?.focus({
        preventScroll: true,
      });
    };
  }, []);
  return (
    <dialog ref={dialog} aria-labelledby={id} onClose={onClose}>
      <h2 id={id}>{title}</h2>
      {children}
    </dialog>
  );
}

/** Closes the dialog around it. The browser then returns the focus to the button that opened it. */
export function CloseButton({
  label = 'Close',
  isDisabled,
}: {
  label?: string;
  isDisabled?: boolean;
}): VNode {
  return (
    <button
      type="button"
      disabled={isDisabled}
      onClick={(event) => event.currentTarget.closest('dialog')?.close()}
    >
      {label}
    </button>
  );
}

/** The values of a form's fields, by name. An unchecked checkbox is absent. */
export type Values = Record<string, string>;

/** Every edited text field holds a name, unless it has the attribute `data-verbatim`. */
export function valuesOf(form: HTMLFormElement): Values {
  const entries = [...new FormData(form)].filter(([, value]) => typeof value === 'string');
  const values = Object.fromEntries(entries) as Values;
  for (const input of form.querySelectorAll<HTMLInputElement>('input:not([data-verbatim])')) {
    const isEdited = ['text', 'search'].includes(input.type) && input.value !== input.defaultValue;
    if (isEdited && input.name in values) values[input.name] = enteredName(input.value);
  }
  return values;
}

interface ActionProps {
  /** The text of the button that opens the dialog. */
  label: string;
  /** The dialog's title. Default: the label. */
  title?: string;
  /** The text of the button that makes the change. Default: the label. */
  confirm?: string;
  /** Whether the user has the permission. The node checks it again. */
  isAllowed?: boolean;
  isDestructive?: boolean;
  /** A name that the user must type to confirm. */
  typeName?: string;
  /** Makes the change. A returned value is shown in the dialog; otherwise the dialog closes. */
  onSubmit: (values: Values, form: HTMLFormElement) => Promise<ComponentChildren>;
  children?: ComponentChildren;
}

interface Progress {
  isBusy?: boolean;
  error?: Error;
  result?: ComponentChildren;
}

function Result({ children }: { children: ComponentChildren }): VNode {
  const actions = useRef<HTMLDivElement>(null);
  // The form that had the focus is gone.
  useLayoutEffect(() => actions.current?.querySelector('button')?.focus(), []);
  return (
    <>
      <div role="status">{children}</div>
      <div ref={actions} class="actions">
        <CloseButton />
      </div>
    </>
  );
}

function ActionForm(
  props: ActionProps & { state: Progress; submit: (form: HTMLFormElement) => void },
): VNode {
  const { label, confirm = label, isDestructive, typeName, state, submit, children } = props;
  const [typed, setTyped] = useState('');
  return (
    <form
      onSubmit={(event) => {
        event.preventDefault();
        submit(event.currentTarget);
      }}
    >
      {children}
      {typeName !== undefined && (
        <label class="field">
          <span>
            Type <Name name={typeName} /> to confirm
          </span>
          <input autocomplete="off" onInput={(event) => setTyped(event.currentTarget.value)} />
        </label>
      )}
      <ErrorText error={state.error} />
      <div class="actions">
        <CloseButton label="Cancel" isDisabled={state.isBusy} />
        <button
          type="submit"
          class={isDestructive ? 'destructive' : 'primary'}
          disabled={typeName !== undefined && ![typed, enteredName(typed)].includes(typeName)}
          aria-busy={state.isBusy}
        >
          {confirm}
        </button>
      </div>
    </form>
  );
}

/** A button that opens a form. It is disabled, with the reason, if the change would be refused. */
export function Action(props: ActionProps): VNode {
  const { label, title = label, isAllowed = true, isDestructive, onSubmit } = props;
  const { session } = useSession();
  const [isOpen, setOpen] = useState(false);
  const [state, setState] = useState<Progress>({});
  const open = (next: Progress): void => {
    setState(next);
    setOpen(true);
  };
  // Escape closes the dialog but cannot cancel a change, so an outcome opens it again.
  const submit = async (form: HTMLFormElement): Promise<void> => {
    if (state.isBusy) return;
    setState({ isBusy: true });
    try {
      const result = await onSubmit(valuesOf(form), form);
      if (result) return open({ result });
      form.closest('dialog')?.close();
      setState({});
      setOpen(false);
    } catch (error) {
      open({ error: toApiError(error) });
    }
  };
  const refusal = session?.write_refusal ?? (isAllowed ? undefined : 'permission required');
  return (
    <>
      <button
        type="button"
        class={isDestructive ? 'risky' : undefined}
        disabled={!session || refusal !== undefined}
        title={refusal}
        onClick={() => open({ isBusy: state.isBusy })}
      >
        {label}
      </button>
      {isOpen && (
        <Dialog title={title} onClose={() => setOpen(false)}>
          {state.result ? (
            <Result>{state.result}</Result>
          ) : (
            <ActionForm {...props} state={state} submit={submit} />
          )}
        </Dialog>
      )}
    </>
  );
}

interface FieldProps {
  label: string;
  hint?: ComponentChildren;
  /** One `input`, `select` or `textarea`. Use `defaultValue`: polling would reset a `value`. */
  children: ComponentChildren;
}

export function Field({ label, hint, children }: FieldProps): VNode {
  return (
    <div class="field">
      {/* biome-ignore lint/a11y/noLabelWithoutControl: the control is among the children. */}
      <label>
        <span>{label}</span>
        {children}
      </label>
      {hint && <small>{hint}</small>}
    </div>
  );
}
