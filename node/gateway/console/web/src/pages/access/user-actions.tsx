// The dialogs that create, change and delete a user.

import type { VNode } from 'preact';
import { post } from '../../api';
import { Action, Field, type Values } from '../../components/action';
import type { Access, User } from '../../generated/responses';
import { href, navigate } from '../../router';
import { Choices, chosen } from './parts';

const PASSWORD_LENGTH_MIN = 8;
/** Keeps the URL short. */
const FEEDS_MAX = 20;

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
  const { name, is_disabled, is_file_administrator } = user;
  const affected = is_file_administrator ? 'access keys' : 'clients';
  const fileCaution = is_file_administrator && (
    <p class="caution">
      This does not affect the password in the administrator file, which grants everything. To end
      that access, delete its line from the file of each node.
    </p>
  );
  const isAllowed = access.can.alter;
  const alter = async (change: object): Promise<undefined> => {
    await post('access/user/alter', { name, ...change });
  };
  const remove = async (): Promise<undefined> => {
    const { paused_feeds = [] } = await post<{ paused_feeds?: string[] }>('access/user/delete', {
      name,
    });
    // This page loses its dialogs with the user, so the list of users names the feeds.
    navigate(href('/access', { paused: paused_feeds.slice(0, FEEDS_MAX).join(' ') }));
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
        {fileCaution}
      </Action>
      <Action
        label="Set password"
        confirm="Save"
        isAllowed={isAllowed}
        onSubmit={({ password }) => alter({ password })}
      >
        <Field
          label="New password"
          hint={
            is_file_administrator
              ? 'It is not accepted while the administrator file has this name.'
              : 'The old password, and a token or certificate with this name, lose its rights.'
          }
        >
          <PasswordInput isRequired />
        </Field>
        {fileCaution}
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
            : `The user's ${affected} lose access at once. Credentials, roles and rules are kept.`}
        </p>
        {!is_disabled && fileCaution}
      </Action>
      <Action
        label="Delete user"
        isAllowed={isAllowed}
        isDestructive
        typeName={name}
        onSubmit={remove}
      >
        <p>
          This deletes the user's password, access keys and role assignments, and the rules, Kafka
          ACLs and permissions in virtual hosts that allow it something. Those that deny are kept.
          Its feeds pause until they get another owner.
        </p>
        {fileCaution}
      </Action>
    </>
  );
}
