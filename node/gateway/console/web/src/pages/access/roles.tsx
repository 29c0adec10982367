// The list of roles, and the dialogs that create and delete one.

import type { ComponentChildren, VNode } from 'preact';
import { post } from '../../api';
import { Action, Field, type Values } from '../../components/action';
import { OWNER } from '../../components/owner';
import { type Column, List } from '../../components/table';
import { Badges, Name } from '../../components/text';
import { count } from '../../format';
import type { Access, Role } from '../../generated/responses';
import { href } from '../../router';
import { MEANINGS } from './model';
import { RoleLink } from './parts';

export function CreateRole({ access }: { access: Access }): VNode {
  const create = async ({ name }: Values): Promise<undefined> => {
    await post('access/role/create', { name });
  };
  return (
    <Action label="Create role" confirm="Create" isAllowed={access.can.alter} onSubmit={create}>
      <Field label="Name" hint="Then add rules for the role, and assign it to users.">
        <input name="name" required autocomplete="off" />
      </Field>
    </Action>
  );
}

function DeleteRole({ name, access }: { name: string; access: Access }): VNode {
  const remove = async (): Promise<undefined> => {
    await post('access/role/delete', { name });
  };
  return (
    <Action
      label="Delete"
      title="Delete role"
      isAllowed={access.can.alter}
      isDestructive
      onSubmit={remove}
    >
      <p>
        The role <Name name={name} /> can be deleted once no user or rule refers to it.
      </p>
    </Action>
  );
}

const references =
  (tab: 'users' | 'rules') =>
  (role: Role): ComponentChildren =>
    role[tab] > 0 ? (
      <a href={href('/access', { tab, role: role.name })}>{count(role[tab])}</a>
    ) : (
      '0'
    );

export function Roles({ access }: { access: Access }): VNode {
  const columns: Column<Role>[] = [
    {
      title: 'Role',
      sort: 'name',
      cell: (role) => (
        <>
          <RoleLink role={role.name} />
          {role.is_built_in && <Badges notes={[{ level: 'notice', text: 'built in' }]} />}
        </>
      ),
    },
    { title: 'Allows', cell: (role) => MEANINGS.get(role.name) ?? 'what its rules allow' },
    { title: 'Users', sort: '-users', isNumber: true, cell: references('users') },
    { title: 'Rules', sort: '-rules', isNumber: true, cell: references('rules') },
    OWNER,
    {
      title: 'Action',
      cell: (role) => !role.is_built_in && <DeleteRole name={role.name} access={access} />,
    },
  ];
  return (
    <List
      path="access/roles"
      label="Roles"
      columns={columns}
      rowKey={(role) => role.name}
      empty="No roles."
    />
  );
}
