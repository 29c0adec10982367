// The list of users, and the descriptions of their properties.

import { type ComponentChildren, Fragment, type VNode } from 'preact';
import { type Column, List } from '../../components/table';
import { Badges, Name } from '../../components/text';
import { bytes, count, plural, UNKNOWN } from '../../format';
import type { User } from '../../generated/responses';
import { href, hrefWith, useQuery } from '../../router';
import { ADMINISTRATOR } from './model';
import { RoleLink, UserLink } from './parts';

export function roles(user: User): ComponentChildren {
  const own = user.roles.map((role, at) => (
    <Fragment key={role}>
      {at > 0 && ', '}
      <RoleLink role={role} />
    </Fragment>
  ));
  const stored = own.length > 0 ? own : 'none';
  if (!user.is_file_administrator) return stored;
  return (
    <>
      <RoleLink role={ADMINISTRATOR} />
      {user.is_stored && <> with the file's password; otherwise {stored}</>}
    </>
  );
}

export function credentials(user: User): string {
  const kinds = [
    user.is_file_administrator && 'administrator file',
    user.has_password && !user.is_file_administrator && 'password',
    user.access_keys > 0 && plural(user.access_keys, 'access key'),
  ];
  return kinds.filter(Boolean).join(', ') || 'no password or access key';
}

export function limits({ limits }: User): string {
  if (!limits) return 'default';
  const parts = [
    limits.connections > 0 && plural(limits.connections, 'connection'),
    limits.requests_per_s > 0 && `${plural(limits.requests_per_s, 'request')}/s`,
    limits.bytes_per_s > 0 && `${bytes(limits.bytes_per_s)}/s`,
  ];
  return parts.filter(Boolean).join(', ') || 'unlimited';
}

export function connections({ name, connections }: User): ComponentChildren {
  if (connections === null) return UNKNOWN;
  if (connections === 0) return '0';
  return <a href={href('/connections', { user: name })}>{count(connections)}</a>;
}

const COLUMNS: Column<User>[] = [
  {
    title: 'User',
    sort: 'name',
    cell: (user) => (
      <>
        <UserLink user={user.name} />
        {user.is_disabled && <Badges notes={[{ level: 'warning', text: 'disabled' }]} />}
      </>
    ),
  },
  {
    title: 'Origin',
    hint: "A token gets a user's rights only if the user is external",
    cell: ({ origin }) =>
      origin === 'unknown' ? <Badges notes={[{ level: 'warning', text: origin }]} /> : origin,
    isNeededBy: (user) => Boolean(user.origin),
  },
  { title: 'Roles', cell: roles },
  { title: 'Logs in with', cell: credentials },
  { title: 'Limits', hint: 'On each node', cell: limits },
  { title: 'Connections', sort: '-connections', isNumber: true, cell: connections },
];

export function Users(): VNode {
  const { role, paused } = useQuery();
  return (
    <>
      {paused && (
        <p class="caution">
          Paused feeds include <Name name={paused.replaceAll(' ', ', ')} />. See{' '}
          <a href="/subscriptions">all subscriptions</a>.
        </p>
      )}
      {role && (
        <p>
          Users with the role <Name name={role} />.{' '}
          <a href={hrefWith({ role: null, page: null })}>Show all users</a>
        </p>
      )}
      <List
        path="access/users"
        params={{ role }}
        label="Users"
        columns={COLUMNS}
        rowKey={(user) => user.name}
        empty={role ? 'No user has this role.' : 'No users. Create one for each application.'}
      />
    </>
  );
}
