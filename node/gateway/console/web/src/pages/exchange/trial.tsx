// Tries a routing key: the form, and the destinations that a message would reach.

import type { VNode } from 'preact';
import { Field, valuesOf } from '../../components/action';
import { Name } from '../../components/text';
import { count, plural } from '../../format';
import { hrefWith, navigate, useQuery } from '../../router';
import { findExchange, type Graph, type Path, targetId } from './graph';

/** The message is part of the URL, and the node limits the size of a request's head. */
const HEADERS_CHARS_MAX = 1_000;
const BODY_CHARS_MAX = 3_000;
const LISTED_MAX = 20;

export function TrialForm({ isActive }: { isActive: boolean }): VNode {
  const { key = '', headers = '', body = '' } = useQuery();
  const submit = (form: HTMLFormElement): void => {
    const values = valuesOf(form);
    // An empty routing key is valid, but leaves no parameter in the URL.
    navigate(hrefWith({ ...values, try: values.key ? null : 1 }), { replace: true });
  };
  return (
    <form
      class="exchange-trial"
      onSubmit={(event) => {
        event.preventDefault();
        submit(event.currentTarget);
      }}
    >
      <div class="toolbar">
        <Field label="Routing key">
          <input name="key" defaultValue={key} maxLength={255} autocomplete="off" />
        </Field>
        <button type="submit" class="primary">
          Try
        </button>
        {isActive && (
          <a href={hrefWith({ key: null, headers: null, body: null, try: null })}>Clear</a>
        )}
      </div>
      <details open={headers !== '' || body !== '' || undefined}>
        <summary>Headers and body</summary>
        <div class="pair">
          <Field label="Headers" hint="One name=value per line.">
            <textarea name="headers" defaultValue={headers} maxLength={HEADERS_CHARS_MAX} />
          </Field>
          <Field label="Body" hint="For filters. It becomes part of this page's URL.">
            <textarea name="body" defaultValue={body} maxLength={BODY_CHARS_MAX} />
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
      {isRandom && <p class="hint">A random exchange can choose differently for each message.</p>}
    </>
  );
}
