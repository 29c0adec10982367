// Tries a routing key: the form, and the destinations that a message would reach.

import type { VNode } from 'preact';
import { Field, valuesOf } from '../../components/action';
import { Name } from '../../components/text';
import { count, plural } from '../../format';
import type { Graph, Path } from '../../generated/responses';
import { findExchange, targetId } from './graph';

const LISTED_MAX = 20;

/** The message to try. It is not part of the page's URL, because it may be confidential. */
export type Trial = Record<'key' | 'headers' | 'body', string>;

interface TrialFormProps {
  isActive: boolean;
  onChange: (trial?: Trial) => void;
}

export function TrialForm({ isActive, onChange }: TrialFormProps): VNode {
  const submit = (event: Event): void => {
    event.preventDefault();
    onChange(valuesOf(event.currentTarget as HTMLFormElement) as Trial);
  };
  return (
    <form class="exchange-trial" onSubmit={submit} onReset={() => onChange()}>
      <div class="toolbar">
        <Field label="Routing key">
          <input name="key" autocomplete="off" />
        </Field>
        <button type="submit" class="primary">
          Try
        </button>
        {isActive && <button type="reset">Clear</button>}
      </div>
      <details>
        <summary>Headers and body</summary>
        <div class="pair">
          <Field label="Headers" hint="One name=value per line.">
            <textarea name="headers" />
          </Field>
          <Field label="Body" hint="For filters.">
            <textarea name="body" />
          </Field>
        </div>
      </details>
    </form>
  );
}

function Destinations({ path }: { path: Path }): VNode | null {
  const targets = path.steps.map(({ to }) => to).filter(({ kind }) => kind !== 'exchange');
  const listed = [...new Map(targets.map((it) => [targetId(it), it])).values()].slice(
    0,
    LISTED_MAX,
  );
  if (path.destinations === 0) {
    return path.has_hidden ? null : (
      <p class="caution">
        <strong>Unroutable.</strong> The message would reach no queue. It would be dropped, or
        refused if published as mandatory.
      </p>
    );
  }
  return (
    <p class="card">
      <strong>Reaches {plural(path.destinations, 'destination')}:</strong>{' '}
      {listed.map((target, at) => (
        <span key={targetId(target)}>
          {at > 0 && ', '}
          {target.kind} <Name name={target.name} page={`/${target.kind}`} />
        </span>
      ))}
      {path.destinations > listed.length && ` and ${count(path.destinations - listed.length)} more`}
    </p>
  );
}

export function TrialResult({ graph, path }: { graph: Graph; path: Path }): VNode {
  const isRandom = path.steps.some(({ source }) => findExchange(graph, source)?.kind === 'random');
  const alternates = path.steps.filter((step) => step.is_alternate);
  return (
    <>
      <Destinations path={path} />
      {alternates.map(({ source, to }) => (
        <p key={source} class="caution">
          No binding of <Name name={source} /> matches, so the message goes to the alternate
          exchange <Name name={to.name} />.
        </p>
      ))}
      {path.has_hidden && (
        <p class="caution">The path continues to a destination that you may not describe.</p>
      )}
      {Boolean(path.filter_errors) && (
        <p class="caution">
          {plural(path.filter_errors ?? 0, 'filter')} could not be evaluated and did not match. Add
          the headers or body that filters read.
        </p>
      )}
      {path.is_truncated && (
        <p class="caution">
          The diagram marks only the first {plural(path.steps.length, 'step')}. The message also
          reaches destinations without a mark.
        </p>
      )}
      {isRandom && <p class="hint">A random exchange can choose differently for each message.</p>}
    </>
  );
}
