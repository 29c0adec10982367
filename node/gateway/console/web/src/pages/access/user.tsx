// One user: their properties, the check of a permission, and everything that grants or denies one.

import type { ComponentChildren, VNode } from 'preact';
import { ownerColumn } from '../../components/owner';
import { Section } from '../../components/page';
import { type Column, Table } from '../../components/table';
import { Facts, Name, Unresponsive } from '../../components/text';
import type { Access, User, UserView } from '../../generated/responses';
import { Check } from './check';
import { CERTIFICATE_PREFIX } from './model';
import { UserLink } from './parts';
import { AddRule, Rules } from './rules';
import { connections, credentials, limits, roles } from './users';

type Permission = UserView['permissions'][number];

const PERMISSION_COLUMNS: Column<Permission>[] = [
  { title: 'Virtual host', cell: ([host]) => <Name name={host} /> },
  ...['Configure', 'Write', 'Read'].map(
    (title): Column<Permission> => ({
      title,
      cell: ([, patterns]) => <Name name={patterns?.[title.toLowerCase()] ?? ''} />,
    }),
  ),
];

const ORIGINS = {
  local: 'local: a token with this name gets none of its rights',
  external: 'external: a token with this name gets its rights',
  unknown: 'unknown, and treated as local',
};

function origin({ name, origin, is_file_administrator, access_keys }: User): string | undefined {
  if (!origin) return undefined;
  const isReserved =
    is_file_administrator ||
    name.startsWith(CERTIFICATE_PREFIX) ||
    (origin === 'external' && access_keys > 0);
  return isReserved ? `${origin}; a token with this name gets none of its rights` : ORIGINS[origin];
}

function certificate(user: UserView): ComponentChildren {
  const { name } = user;
  if (name.startsWith(CERTIFICATE_PREFIX)) {
    return (
      <>
        with the common name <Name name={name.slice(CERTIFICATE_PREFIX.length)} />, it gets this
        user's rights
      </>
    );
  }
  return (
    <>
      {user.has_password || user.has_lost_password || user.is_file_administrator
        ? "with this name, it gets none of this user's rights, only those of "
        : "with this name, it gets this user's rights unless the user administers, and those of "}
      <UserLink user={CERTIFICATE_PREFIX + name} />
    </>
  );
}

function Summary({ user }: { user: UserView }): VNode {
  return (
    <>
      {user.is_disabled && (
        <p class="caution">
          This user is disabled
          {user.is_file_administrator
            ? ", but the administrator file's password still works."
            : ' and cannot log in.'}
        </p>
      )}
      {user.is_file_administrator &&
        (user.is_stored ? (
          <p class="caution">
            The node's administrator file has this name too. Only the file's password is accepted,
            and it grants everything. The roles, rules and limits here apply to this user's access
            keys.
          </p>
        ) : (
          <p class="hint">
            This administrator is defined in the node's administrator file. Only the file's password
            grants its rights.
          </p>
        ))}
      {!user.is_stored && !user.is_file_administrator && (
        <p class="hint">
          The cluster has no user with this name. Its rules apply to a client whose{' '}
          {user.name.startsWith(CERTIFICATE_PREFIX) ? 'certificate' : 'certificate or token'} has
          this name.
        </p>
      )}
      {user.origin === 'unknown' && (
        <p class="caution">
          This user was restored from a backup that does not say whether it had a password. If it
          had one, run <code>kontiki user alter NAME --local</code>. If it was created for tokens,
          use <code>--external</code> instead.
        </p>
      )}
      {user.has_lost_password && user.origin !== 'unknown' && (
        <p class="caution">This user's password was not in the backup or export. Set a new one.</p>
      )}
      <Unresponsive nodes={user.silent} />
      <div class="card">
        <Facts
          facts={[
            ['Roles', roles(user)],
            ['Origin', origin(user)],
            ['Client certificate', certificate(user)],
            ['Logs in with', credentials(user)],
            ['Limits on each node', limits(user)],
            ['Connections', connections(user)],
          ]}
        />
      </div>
    </>
  );
}

export function UserDetails({ user, access }: { user: UserView; access: Access }): VNode {
  const { name } = user;
  const owners = new Map(Object.entries(user.owners));
  return (
    <>
      <Summary user={user} />
      <Section title="Check a permission">
        <Check user={name} />
      </Section>
      <Section title="Rules that apply" actions={<AddRule access={access} user={name} />}>
        <Rules access={access} user={name} />
      </Section>
      {user.permissions.length > 0 && (
        <Section title="Permissions in virtual hosts">
          <Table
            label="Permissions"
            columns={[...PERMISSION_COLUMNS, ownerColumn(([host]: Permission) => owners.get(host))]}
            rows={user.permissions}
            rowKey={([host]) => host}
            empty={null}
          />
        </Section>
      )}
    </>
  );
}
