// One user: their properties, the check of a permission, and everything that grants or denies one.

import type { VNode } from 'preact';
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
      <Unresponsive nodes={user.silent} />
      <div class="card">
        <Facts
          facts={[
            ['Roles', roles(user)],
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
            columns={PERMISSION_COLUMNS}
            rows={user.permissions}
            rowKey={([host]) => host}
            empty={null}
          />
        </Section>
      )}
    </>
  );
}
