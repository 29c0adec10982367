// One user: their properties, the check of a permission, and everything that grants or denies one.

import type { VNode } from 'preact';
import { ownerColumn } from '../../components/owner';
import { Section } from '../../components/page';
import { type Column, Table } from '../../components/table';
import { Facts, Name, Unresponsive } from '../../components/text';
import { Check } from './check';
import type { Access, User } from './model';
import { AddRule, Rules } from './rules';
import { connections, credentials, limits, roles } from './users';

type Permission = [host: string, patterns: Record<string, string> | null];

export interface UserView extends User {
  permissions: Permission[];
  /** The owners of the permissions, by virtual host. */
  owners?: Record<string, string>;
  silent: number[];
}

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
  local: 'local: a token with this name gets none of its roles or virtual host permissions',
  external: 'external: a token with this name gets its roles and virtual host permissions',
  unknown: 'unknown, and treated as local',
};

function Summary({ user }: { user: UserView }): VNode {
  return (
    <>
      {user.is_disabled && <p class="caution">This user is disabled and cannot log in.</p>}
      {user.is_file_administrator && (
        <p class="hint">This administrator is defined in the node's administrator file.</p>
      )}
      {!user.is_stored && !user.is_file_administrator && (
        <p class="hint">
          The cluster has no user with this name. Its rules apply to a client whose certificate or
          token has this name.
        </p>
      )}
      {user.origin === 'unknown' && (
        <p class="caution">
          This user was restored from a backup that does not say whether it had a password. If it
          had one, run <code>kontiki user alter NAME --local</code>. If it was created for tokens,
          use <code>--external</code> instead.
        </p>
      )}
      <Unresponsive nodes={user.silent} />
      <div class="card">
        <Facts
          facts={[
            ['Roles', roles(user)],
            ['Origin', user.origin ? ORIGINS[user.origin] : undefined],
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
  const owners = new Map(Object.entries(user.owners ?? {}));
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
