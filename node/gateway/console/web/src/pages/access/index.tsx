// Users, roles and rules.

import type { ComponentChildren, VNode } from 'preact';
import { useApi } from '../../api';
import { Contents, Loaded, Page, Tabs } from '../../components/page';
import { Name } from '../../components/text';
import type { Access, UserView } from '../../generated/responses';
import { useQuery } from '../../router';
import { useSession } from '../../session';
import { CreateRole, Roles } from './roles';
import { AddRule, Rules } from './rules';
import { UserDetails } from './user';
import { CreateUser, UserActions } from './user-actions';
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
    <Tabs
      tabs={{
        users: ['Users', () => <Users />],
        roles: ['Roles', () => <Roles access={access} />],
        rules: ['Rules', () => <Rules access={access} role={role} />],
      }}
    />
  );
}

export function AccessPage(): VNode {
  const { user: name, role } = useQuery();
  const { session } = useSession();
  const state = useApi<Access>(session && !session.read_refusal ? 'access' : null);
  const details = useApi<UserView>(name && state.data?.can.describe ? 'access/user' : null, {
    name,
  });
  const actions = (access: Access): ComponentChildren =>
    name ? (
      details.data?.is_stored && <UserActions user={details.data} access={access} />
    ) : (
      <>
        <CreateUser access={access} />
        <CreateRole access={access} />
        <AddRule access={access} role={role} />
      </>
    );
  const content = (access: Access): VNode => {
    if (!access.can.describe) return <NotPermitted roles={access.own_roles} />;
    if (!name) return <Lists access={access} />;
    return <Loaded state={details}>{(user) => <UserDetails user={user} access={access} />}</Loaded>;
  };
  return (
    <Page
      title={name || 'Access'}
      kind={name && 'User'}
      actions={state.data?.can.describe && actions(state.data)}
    >
      <Contents>
        <Loaded state={state}>
          {(access) => (
            <>
              {!access.has_logins && <NotEnforced />}
              <div class="access-content">{content(access)}</div>
            </>
          )}
        </Loaded>
      </Contents>
    </Page>
  );
}
