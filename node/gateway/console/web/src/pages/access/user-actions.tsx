// The dialogs that create, change and delete a user.

import type { VNode } from 'preact';
import { post } from '../../api';
import { Action, Field, type Values } from '../../components/action';
import { href, navigate } from '../../router';
import type { Access, User } from './model';
import { Choices, chosen } from './parts';

const PASSWORD_LENGTH_MIN = 8;

function PasswordInput({ isRequired }: { isRequired: boolean }): VNode {
  return (
    <input
      name="password"
      type="password"
      autocomplete="new-password"
      minLength={PASSWORD_LENGTH_MIN}
      required={isRequired}
    />
  );
}

export function CreateUser({ access }: { access: Access }): VNode {
  const create = async ({ name, password }: Values, form: HTMLFormElement): Promise<undefined> => {
    await post('access/user/create', { name, password, roles: chosen(form, 'role') });
    navigate(href('/access', { user: name }));
  };
  return (
    <Action label="Create user" confirm="Create" isAllowed={access.can.alter} onSubmit={create}>
      <Field label="Name">
        <input name="name" required autocomplete="off" />
      </Field>
      <Field
        label="Password"
        hint="At least 8 characters, or empty for a user with a certificate, token or access key."
      >
        <PasswordInput isRequired={false} />
      </Field>
      <Choices legend="Roles" name="role" values={access.roles} />
    </Action>
  );
}

const LIMITS = [
  ['connections', 'Connections'],
  ['requests_per_s', 'Requests per second'],
  ['bytes_per_s', 'Bytes per second'],
] as const;

function ChangeLimits({ user, isAllowed }: { user: User; isAllowed: boolean }): VNode {
  const save = async (values: Values): Promise<undefined> => {
    const given = LIMITS.filter(([limit]) => values[limit] !== '');
    const limits = Object.fromEntries(given.map(([limit]) => [limit, Number(values[limit])]));
    await post('access/user/limits', { name: user.name, ...limits });
  };
  return (
    <Action label="Change limits" confirm="Save" isAllowed={isAllowed} onSubmit={save}>
      <p>The limits apply on each node. 0 is unlimited, and an empty field keeps its limit.</p>
      {LIMITS.map(([limit, label]) => (
        <Field key={limit} label={label}>
          <input name={limit} type="number" min={0} defaultValue={user.limits?.[limit]} />
        </Field>
      ))}
    </Action>
  );
}

export function UserActions({ user, access }: { user: User; access: Access }): VNode {
  const { name, is_disabled } = user;
  const isAllowed = access.can.alter;
  const alter = async (change: object): Promise<undefined> => {
    await post('access/user/alter', { name, ...change });
  };
  const remove = async (): Promise<undefined> => {
    await post('access/user/delete', { name });
    navigate('/access');
  };
  return (
    <>
      <Action
        label="Change roles"
        confirm="Save"
        isAllowed={isAllowed}
        onSubmit={(_, form) => alter({ roles: chosen(form, 'role') })}
      >
        <Choices legend="Roles" name="role" values={access.roles} checked={user.roles} />
      </Action>
      <Action
        label="Set password"
        confirm="Save"
        isAllowed={isAllowed}
        onSubmit={({ password }) => alter({ password })}
      >
        <Field label="New password" hint="Clients that logged in with the old one lose access.">
          <PasswordInput isRequired />
        </Field>
      </Action>
      <ChangeLimits user={user} isAllowed={isAllowed} />
      <Action
        label={is_disabled ? 'Enable' : 'Disable'}
        isAllowed={isAllowed}
        isDestructive={!is_disabled}
        onSubmit={() => alter({ is_disabled: !is_disabled })}
      >
        <p>
          {is_disabled
            ? 'The user can log in again with the same credentials.'
            : "The user's clients lose access at once. Credentials, roles and rules are kept."}
        </p>
      </Action>
      <Action
        label="Delete user"
        isAllowed={isAllowed}
        isDestructive
        typeName={name}
        onSubmit={remove}
      >
        <p>
          This deletes the user's password, access keys, role assignments and permissions in virtual
          hosts. Rules for this name are kept, and still apply to a certificate, a token or a new
          user with this name.
        </p>
      </Action>
    </>
  );
}
