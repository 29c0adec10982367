// The columns of the table of connections.

import type { VNode } from 'preact';
import { post } from '../../api';
import { Action } from '../../components/action';
import type { Column } from '../../components/table';
import { Badges, Facts, Name } from '../../components/text';
import { age, bytes, UNKNOWN } from '../../format';
import type { Connection } from '../../generated/responses';
import { href } from '../../router';

const PROTOCOLS = new Map([
  ['amqp', 'AMQP'],
  ['console', 'Console'],
  ['grpc', 'gRPC'],
  ['kafka', 'Kafka'],
  ['kurrentdb', 'KurrentDB'],
  ['management', 'Management'],
  ['registry', 'Registry'],
  ['sqs', 'SQS'],
]);

export const protocolName = (protocol: string): string => PROTOCOLS.get(protocol) ?? protocol;

function Disconnect({ row, isAllowed }: { row: Connection; isAllowed: boolean }): VNode {
  const close = async (): Promise<undefined> => {
    await post('connections/close', { node: row.node, id: row.id, address: row.name });
  };
  return (
    <Action
      label="Disconnect"
      title={`Disconnect ${row.name}`}
      isAllowed={isAllowed}
      isDestructive
      onSubmit={close}
    >
      <Facts
        facts={[
          ['Protocol', protocolName(row.protocol)],
          ['User', row.user ? <Name key="user" name={row.user} /> : undefined],
          ['Client', row.client_name ? <Name key="client" name={row.client_name} /> : undefined],
        ]}
      />
      <p>
        The client sees a network failure. Its requests in progress fail, its unacknowledged
        messages are delivered again, and its exclusive AMQP queues are deleted. Most clients
        reconnect: to keep one out, disable its user.
      </p>
    </Action>
  );
}

export const columns = (canClose: boolean): Column<Connection>[] => [
  { title: 'Address', sort: 'name', cell: (row) => <Name name={row.name} /> },
  {
    title: 'Protocol',
    sort: 'protocol',
    cell: (row) => (
      <>
        {protocolName(row.protocol)}{' '}
        {row.is_encrypted && <Badges notes={[{ level: 'good', text: 'TLS' }]} />}
      </>
    ),
  },
  {
    title: 'User',
    sort: 'user',
    hint: 'First user that logged in on the connection',
    cell: ({ user }) =>
      user ? (
        <a href={href('/access', { user })}>
          <Name name={user} />
        </a>
      ) : (
        UNKNOWN
      ),
  },
  {
    title: 'Client',
    sort: 'client_name',
    hint: 'Kafka client id, AMQP connection name or user agent, as the client reports it',
    cell: ({ client_name }) =>
      client_name ? (
        <span class="connections-client" title={client_name}>
          <Name name={client_name} />
        </span>
      ) : (
        UNKNOWN
      ),
  },
  { title: 'Node', sort: 'node', isNumber: true, cell: (row) => row.node },
  { title: 'Age', sort: '-age', isNumber: true, cell: (row) => age(row.age) },
  {
    title: 'In',
    sort: '-bytes_in',
    hint: 'Bytes received from the client',
    isNumber: true,
    cell: (row) => bytes(row.bytes_in),
  },
  {
    title: 'Out',
    sort: '-bytes_out',
    hint: 'Bytes sent to the client',
    isNumber: true,
    cell: (row) => bytes(row.bytes_out),
  },
  { title: 'Action', cell: (row) => <Disconnect row={row} isAllowed={canClose} /> },
];
