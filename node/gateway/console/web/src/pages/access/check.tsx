// Asks the node's authorization code whether a user has a right on a resource.

import type { ComponentChildren, VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { useApi } from '../../api';
import { Field } from '../../components/action';
import { Badges, ErrorText, Name } from '../../components/text';
import { hrefWith, navigate, useQuery } from '../../router';
import { KINDS, RIGHTS, type Rule, UNNAMED_KINDS } from './model';
import { Options } from './parts';

interface Decision {
  is_allowed: boolean;
  basis: 'disabled' | 'role' | 'rule' | 'permission' | 'no_grant';
  role: string | null;
  rule: Rule | null;
}

function reason({ basis, role, rule }: Decision): ComponentChildren {
  if (rule) {
    return (
      <>
        by rule {rule.number}:{' '}
        <code>
          <Name name={rule.name} />
        </code>
      </>
    );
  }
  if (basis === 'role') return `by the built-in role ${role}.`;
  if (basis === 'permission') return 'by a permission in the virtual host.';
  return basis === 'disabled' ? 'because the user is disabled.' : 'because nothing allows it.';
}

export function Check({ user }: { user: string }): VNode {
  const { right = '', kind = '', resource = '' } = useQuery();
  const initial = { right: right || RIGHTS[0], kind: kind || KINDS[0], resource };
  const [draft, setDraft] = useState(initial);
  useEffect(() => setDraft(initial), [right, kind, resource]);
  const path = right && kind ? 'access/check' : null;
  const state = useApi<Decision>(path, { user, right, kind, resource }, { intervalMs: 0 });
  // An answer is shown only next to its own question.
  const isAsked = draft.right === right && draft.kind === kind && draft.resource === resource;
  const decision = isAsked ? state.data : undefined;
  const isUnnamed = UNNAMED_KINDS.includes(draft.kind);
  const bind = (name: keyof typeof draft): { value: string; onInput: (event: Event) => void } => ({
    value: draft[name],
    onInput: (event) => setDraft({ ...draft, [name]: (event.target as HTMLInputElement).value }),
  });
  return (
    <>
      <form
        class="toolbar"
        onSubmit={(event) => {
          event.preventDefault();
          navigate(hrefWith(draft), { replace: true });
        }}
      >
        <Field label="Operation">
          <select {...bind('right')}>
            <Options values={RIGHTS} />
          </select>
        </Field>
        <Field label="Resource type">
          <select {...bind('kind')}>
            <Options values={KINDS} />
          </select>
        </Field>
        <Field label="Resource name">
          <input {...bind('resource')} required disabled={isUnnamed} autocomplete="off" />
        </Field>
        <button type="submit">Check</button>
      </form>
      <ErrorText error={state.error} />
      <div role="status" aria-label="Decision">
        {decision && (
          <p class="card">
            <Badges
              notes={[
                decision.is_allowed
                  ? { level: 'good', text: 'Allowed' }
                  : { level: 'critical', text: 'Denied' },
              ]}
            />{' '}
            {reason(decision)}
          </p>
        )}
      </div>
      <p class="hint">Roles in a client's token and SQS queue policies can allow more.</p>
    </>
  );
}
