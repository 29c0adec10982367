// Asks the node's authorization code whether a login has a right on a resource.

import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { useApi } from '../../api';
import { Field } from '../../components/action';
import { enteredName, visibleName } from '../../components/content';
import { Badges, ErrorText, Prose } from '../../components/text';
import type { Decision } from '../../generated/responses';
import { hrefWith, navigate, type Params, useQuery } from '../../router';
import { KINDS, RIGHTS, UNNAMED_KINDS } from './model';
import { Options } from './parts';

const LOGINS = {
  password: 'a password',
  'access-key': 'an access key',
  token: 'a token',
  certificate: 'a certificate',
};

function Answer({ question }: { question: Params }): VNode {
  const { data, error } = useApi<Decision>('access/check', question);
  if (error || !data) return <ErrorText error={error} />;
  return (
    <p class="card">
      <Badges
        notes={[
          data.is_allowed
            ? { level: 'good', text: 'Allowed' }
            : { level: 'critical', text: 'Denied' },
        ]}
      />{' '}
      with {LOGINS[data.login]}: <Prose text={visibleName(data.reason)} />
    </p>
  );
}

export function Check({ user }: { user: string }): VNode {
  const { right = '', kind = '', resource = '', login = '', roles = '' } = useQuery();
  const asked = { right, kind, resource: visibleName(resource), login, roles };
  const initial = { ...asked, right: right || RIGHTS[0], kind: kind || KINDS[0] };
  const [draft, setDraft] = useState(initial);
  const [checks, setChecks] = useState(0);
  useEffect(() => setDraft(initial), [right, kind, resource, login, roles, checks]);
  const submit = (event: Event): void => {
    event.preventDefault();
    const exact = { resource: enteredName(draft.resource), roles: isToken ? draft.roles : '' };
    navigate(hrefWith({ ...draft, ...exact }), { replace: true });
    setChecks(checks + 1);
  };
  // An answer is shown only next to its own question.
  const isAsked = JSON.stringify(draft) === JSON.stringify(asked);
  const isUnnamed = UNNAMED_KINDS.includes(draft.kind);
  const isToken = draft.login === 'token';
  const bind = (name: keyof typeof draft): { value: string; onInput: (event: Event) => void } => ({
    value: draft[name],
    onInput: (event) => setDraft({ ...draft, [name]: (event.target as HTMLInputElement).value }),
  });
  return (
    <>
      <form class="toolbar" onSubmit={submit}>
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
        <Field label="Login">
          <select {...bind('login')}>
            <option value="">this user's usual one</option>
            <Options values={Object.keys(LOGINS)} />
          </select>
        </Field>
        {isToken && (
          <Field label="Roles in the token">
            <input {...bind('roles')} placeholder="crew, reader" autocomplete="off" />
          </Field>
        )}
        <button type="submit">Check</button>
      </form>
      <div role="status" aria-label="Decision">
        {isAsked && (
          <Answer key={checks} question={{ user, right, kind, resource, login, roles }} />
        )}
      </div>
      <p class="hint">
        The queue <code>orders</code> of the virtual host <code>shop</code> is named{' '}
        <code>vhost:shop:orders</code>. Over SQS, a queue's policy can allow or deny more.
      </p>
    </>
  );
}
