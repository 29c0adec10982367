// Users, roles and rules.

import type { VNode } from 'preact';
import { useApi } from '../../api';
import { Contents, Loaded, Page, Tabs } from '../../components/page';
import { Name } from '../../components/text';
import { useQuery } from '../../router';
import type { Access } from './model';
import { CreateRole, Roles } from './roles';
import { AddRule, Rules } from './rules';
import { UserDetails } from './user';
import { CreateUser } from './user-actions';
import { Users } from './users';
import './access.css';

function NotEnforced(): VNode {
  return (
    <p class="caution">
      Logins are off, so rules are not enforced: every client may do everything. To turn them on,
      set <code>access.enabled = true</code> and <code>access.administrator_file</code> on all
      nodes.
    </p>
  );
}

function NotPermitted({ roles }: { roles: string[] }): VNode {
  return (
    <p class="empty">
      Viewing users, roles and rules requires permission to describe <code>access</code>. Your
      roles: <Name name={roles.join(', ') || 'none'} />.
    </p>
  );
}

function Lists({ access }: { access: Access }): VNode {
  const { role } = useQuery();
  return (
    <>
      <div class="actions">
        <CreateUser access={access} />
        <CreateRole access={access} />
        <AddRule access={access} role={role} />
      </div>
      <Tabs
        tabs={{
          users: ['Users', () => <Users />],
          roles: ['Roles', () => <Roles access={access} />],
          rules: ['Rules', () => <Rules access={access} role={role} />],
        }}
      />
    </>
  );
}

function Body({ user }: { user?: string }): VNode {
  const state = useApi<Access>('access');
  const content = (access: Access): VNode => {
    if (!access.can.describe) return <NotPermitted roles={access.own_roles} />;
    return user ? (
      <UserDetails key={user} name={user} access={access} />
    ) : (
      <Lists access={access} />
    );
  };
  return (
    <Loaded state={state}>
      {(access) => (
        <>
          {!access.has_logins && <NotEnforced />}
          {content(access)}
        </>
      )}
    </Loaded>
  );
}

export function AccessPage(): VNode {
  const { user } = useQuery();
  return (
    <Page title={user || 'Access'} kind={user && 'User'}>
      <Contents>
        <Body user={user} />
      </Contents>
    </Page>
  );
}
