// The list of rules, and the dialogs that add and delete one.

import type { ComponentChildren, VNode } from 'preact';
import { useState } from 'preact/hooks';
import { post } from '../../api';
import { Action, Field, type Values } from '../../components/action';
import { OWNER } from '../../components/owner';
import { type Column, List } from '../../components/table';
import { Badges, Name, Prose } from '../../components/text';
import type { Access, AddedRule, Rule } from '../../generated/responses';
import { hrefWith } from '../../router';
import { ADMINISTRATOR, KINDS, MEANINGS, RIGHTS } from './model';
import { Choices, chosen, Options, RoleLink, UserLink } from './parts';

/** The user or role that a list is limited to, and that a new rule is for at first. */
interface Props {
  access: Access;
  user?: string;
  role?: string;
}

function SubjectFields({ access, user, role: initialRole }: Props): VNode {
  const roles = access.roles.filter((role) => role !== ADMINISTRATOR);
  const [role, setRole] = useState(roles.find((role) => role === initialRole));
  const [subject, setSubject] = useState(role ? 'role' : 'user');
  return (
    <>
      <Field label="Applies to">
        <select
          name="subject"
          value={subject}
          onInput={(event) => setSubject(event.currentTarget.value)}
        >
          <Options values={['user', 'role', 'everybody']} />
        </select>
      </Field>
      {subject === 'user' && (
        <Field label="User name">
          <input name="user" required autocomplete="off" defaultValue={user} />
        </Field>
      )}
      {subject === 'role' && (
        <Field label="Role name">
          <select
            name="role"
            value={role ?? roles[0]}
            onInput={(event) => setRole(event.currentTarget.value)}
          >
            <Options values={roles} />
          </select>
        </Field>
      )}
    </>
  );
}

export function AddRule(props: Props): VNode {
  const add = async (values: Values, form: HTMLFormElement): Promise<ComponentChildren> => {
    const { decision, subject, kind, pattern } = values;
    const { number, existed, warning } = await post<AddedRule>('access/rule/add', {
      allow: decision === 'allow',
      subject: subject === 'everybody' ? subject : { [subject]: values[subject] },
      rights: chosen(form, 'right'),
      kind,
      pattern,
    });
    if (!existed && !warning) return undefined;
    return (
      <>
        <p>
          {existed ? 'This rule already exists, as' : 'Added the rule as'} number {number}.
        </p>
        {warning && (
          <p class="caution">
            <Prose text={warning} />
          </p>
        )}
      </>
    );
  };
  return (
    <Action label="Add rule" confirm="Add" isAllowed={props.access.can.alter} onSubmit={add}>
      <Field label="Decision" hint="A rule that denies overrides all rules that allow.">
        <select name="decision">
          <Options values={['allow', 'deny']} />
        </select>
      </Field>
      <SubjectFields {...props} />
      <Choices legend="Operations" name="right" values={[...RIGHTS, 'all']} />
      <Field label="Resource type">
        <select name="kind">
          <Options values={[...KINDS, 'any']} />
        </select>
      </Field>
      <Field
        label="Resource name"
        hint="A name, or a prefix followed by *. Use * for all, and for cluster and access."
      >
        <input name="pattern" required autocomplete="off" placeholder="orders.*" />
      </Field>
    </Action>
  );
}

function DeleteRule({ rule, access }: { rule: Rule; access: Access }): VNode {
  const remove = async (): Promise<undefined> => {
    await post('access/rule/delete', { number: rule.number });
  };
  return (
    <Action
      label="Delete"
      title={`Delete rule ${rule.number}`}
      isAllowed={access.can.alter}
      isDestructive
      onSubmit={remove}
    >
      <p>
        <code>
          <Name name={rule.name} />
        </code>
      </p>
      <p>
        {rule.allow
          ? 'Clients lose this permission at once, unless something else allows it.'
          : 'Clients gain this permission at once, if something else allows it.'}
        {rule.is_acl && ' This deletes the whole Kafka ACL: all rows with this number.'}
      </p>
    </Action>
  );
}

function subject({ user, role }: Rule): ComponentChildren {
  if (user !== null) return <UserLink user={user} />;
  if (role === null) return 'everybody';
  return (
    <>
      role <RoleLink role={role} />
    </>
  );
}

const COLUMNS: Column<Rule>[] = [
  {
    title: 'Rule',
    sort: 'name',
    cell: (rule) => (
      <>
        {rule.number} {rule.is_acl && <Badges notes={[{ level: 'notice', text: 'Kafka ACL' }]} />}
      </>
    ),
  },
  {
    title: 'Decision',
    cell: ({ allow }) => (
      <Badges notes={[{ level: allow ? 'good' : 'critical', text: allow ? 'allow' : 'deny' }]} />
    ),
  },
  { title: 'Applies to', cell: subject },
  { title: 'Operations', cell: (rule) => rule.rights.join(', ') || 'none' },
  { title: 'Resource type', cell: (rule) => rule.kind },
  { title: 'Resource name', cell: (rule) => <Name name={rule.pattern} /> },
  OWNER,
];

export function Rules({ access, user, role }: Props): VNode {
  const action: Column<Rule> = {
    title: 'Action',
    cell: (rule) => <DeleteRule rule={rule} access={access} />,
  };
  return (
    <>
      {role && (
        <p>
          Rules of the role <Name name={role} />.{' '}
          {MEANINGS.has(role) && `The role itself allows ${MEANINGS.get(role)}. `}
          <a href={hrefWith({ role: null, page: null })}>Show all rules</a>
        </p>
      )}
      <List
        path="access/rules"
        params={{ user, role }}
        label="Rules"
        columns={[...COLUMNS, action]}
        rowKey={(rule) => `${rule.number} ${rule.name}`}
        empty="No rules. Add one to allow more than the built-in roles do, or to deny something."
      />
    </>
  );
}
