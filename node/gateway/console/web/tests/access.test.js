// Task: who is connected, and what may they do?

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { appendFileSync } from 'node:fs';
import { connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { check, eventually, MARKUP, PASSWORD, useCluster } from './fixture.js';

const cluster = useCluster({ nodes: 3, hasLogins: true }, (cluster) => {
  const createUser = (name, ...options) =>
    cluster.cli(['user', 'create', name, '--new-password-file=-', ...options], PASSWORD);
  cluster.cli(['queue', 'create', 'orders.new']);
  cluster.cli(['role', 'create', 'fulfilment']);
  createUser('billing', '--role=writer', '--connections=100', '--bytes-per-s=10MiB');
  createUser('warehouse', '--role=fulfilment');
  createUser('auditor', '--role=reader');
  createUser(MARKUP);
  cluster.cli(['user', 'create-key', 'billing']);
  cluster.cli(['rule', 'allow', 'role:fulfilment', 'read,write', 'queue', 'orders.*']);
  cluster.cli(['rule', 'deny', 'everybody', 'delete', 'topic', 'audit']);
  cluster.cli(['rule', 'allow', MARKUP, 'read', 'queue', MARKUP]);
});

/** Concatenates bytes and texts. */
const bytes = (...parts) => Buffer.concat(parts.map((part) => Buffer.from(part)));

/** Prefixes the parts with their length, in `width` bytes. */
function sized(width, ...parts) {
  const [length, body] = [Buffer.alloc(width), bytes(...parts)];
  length.writeUIntBE(body.length, 0, width);
  return bytes(length, body);
}

const basic = (user) => `Basic ${btoa(`${user}:${PASSWORD}`)}`;

/** Connects for the test `t`, and sends each request after the response to the one before it. */
async function talk(t, protocol, node, ...requests) {
  const socket = connect(cluster.port(protocol, node), '127.0.0.1');
  // A connection that the node closes may be reset.
  socket.on('error', () => {});
  t.after(() => socket.destroy());
  for (const request of requests) {
    socket.write(request);
    await once(socket, 'data');
  }
  return socket.resume();
}

/** Logs in with SASL PLAIN: SaslHandshake version 1, then SaslAuthenticate version 0. */
function kafka(t, node, user, clientId) {
  const request = (key, version, body) =>
    sized(4, [0, key, 0, version, 0, 0, 0, key], sized(2, clientId), body);
  const login = request(36, 0, sized(4, `\0${user}\0${PASSWORD}`));
  return talk(t, 'kafka', node, request(17, 1, sized(2, 'PLAIN')), login);
}

/** Sends the protocol header, `start-ok`, `tune-ok` and `open`. */
function amqp(t, node, user, name) {
  const method = (id, ...fields) => bytes([1, 0, 0], sized(4, [0, 10, 0, id], ...fields), [0xce]);
  const properties = sized(4, sized(1, 'connection_name'), 'S', sized(4, name));
  const login = [sized(1, 'PLAIN'), sized(4, `\0${user}\0${PASSWORD}`), sized(1, 'en_US')];
  const open = bytes(method(31, Buffer.alloc(8)), method(40, sized(1, '/'), [0, 0]));
  return talk(t, 'amqp', node, 'AMQP\0\0\x09\x01', method(11, properties, ...login), open);
}

function http(t, protocol, path, agent, user) {
  const login = user ? `Authorization: ${basic(user)}\r\n` : '';
  const head = `Host: localhost\r\nUser-Agent: ${agent}\r\n${login}`;
  return talk(t, protocol, 1, `GET ${path} HTTP/1.1\r\n${head}\r\n`);
}

async function grpc(t, protocol, path, agent, user) {
  const session = connectHttp2(`http://127.0.0.1:${cluster.port(protocol, 2)}`);
  session.on('error', () => {});
  t.after(() => session.destroy());
  const call = session.request({
    ':method': 'POST',
    ':path': path,
    'content-type': 'application/grpc',
    'user-agent': agent,
    authorization: basic(user),
  });
  await once(call.end(Buffer.alloc(5)).resume(), 'response');
}

const row = (page, text) => page.getByRole('row').filter({ hasText: text });
const button = (scope, name) => scope.getByRole('button', { name, exact: true });
const link = (scope, name) => scope.getByRole('link', { name, exact: true });

/** Opens the dialog of a button, and returns it. */
async function open(page, name, scope = page) {
  await button(scope, name).click();
  await page.getByRole('dialog').waitFor();
  return page.getByRole('dialog');
}

async function confirm(dialog, name) {
  await button(dialog, name).click();
  await dialog.waitFor({ state: 'detached' });
}

test('lists the clients of all protocols and nodes, and disconnects them', async (t) => {
  const page = await cluster.open(t, '/connections');
  const features = '/event_store.client.server_features.ServerFeatures/GetSupportedMethods';
  const [producer, worker] = await Promise.all([
    kafka(t, 2, 'billing', 'invoice-producer'),
    amqp(t, 3, 'warehouse', 'packing-worker'),
    kafka(t, 1, 'billing', MARKUP),
    grpc(t, 'grpc', '/kontiki.v1.Access/WhoAmI', 'orders-api/2.4', 'billing'),
    grpc(t, 'kurrentdb', features, 'ledger/1.0', 'auditor'),
    http(t, 'sqs', '/', 'Boto3/1.35'),
    http(t, 'management', '/api/whoami', 'rabbitmqadmin/2', 'root'),
    http(t, 'registry', '/subjects', 'schema-sync/3', 'auditor'),
  ]);
  for (const [client, ...expected] of [
    ['invoice-producer', 'Kafka', 'billing', '2'],
    ['packing-worker', 'AMQP', 'warehouse', '3'],
    [MARKUP, 'Kafka', 'billing', '1'],
    ['orders-api/2.4', 'gRPC', 'billing', '2'],
    ['ledger/1.0', 'KurrentDB', 'auditor', '2'],
    ['Boto3/1.35', 'SQS', '–', '1'],
    ['rabbitmqadmin/2', 'Management', 'root', '1'],
    ['schema-sync/3', 'Registry', 'auditor', '1'],
    ['Mozilla', 'Console', 'root', '1'],
  ]) {
    await eventually(async () => {
      const cells = await row(page, client).first().getByRole('cell').allInnerTexts();
      const [protocol, user, , node] = cells.map((cell) => cell.trim());
      assert.deepEqual([protocol, user, node], expected, client);
    });
  }
  for (const traffic of [producer.bytesWritten, producer.bytesRead]) {
    await row(page, 'invoice-producer').getByText(`${traffic} B`, { exact: true }).waitFor();
  }
  await check(page, 'connections');

  await link(page, 'Kafka 2').click();
  await row(page, 'packing-worker').waitFor({ state: 'detached' });
  await page.getByRole('searchbox').fill('INVOICE');
  await row(page, MARKUP).waitFor({ state: 'detached' });
  await row(page, `127.0.0.1:${producer.localPort}`).waitFor();

  await page.goto(cluster.url('/connections'));
  for (const [client, socket] of [
    ['invoice-producer', producer],
    ['packing-worker', worker],
  ]) {
    const dialog = await open(page, 'Disconnect', row(page, client));
    if (socket === producer) await check(page, 'connections-disconnect');
    assert.ok(!socket.destroyed);
    await confirm(dialog, 'Disconnect');
    await eventually(() => assert.ok(socket.destroyed));
    await row(page, client).waitFor({ state: 'detached' });
  }
});

test('a user and a rule made in the browser take effect', async (t) => {
  const send = () => {
    const root = cluster.environment;
    cluster.environment = { ...root, KONTIKI_USER: 'shipping' };
    try {
      return cluster.cli(['queue', 'send', 'orders.new', 'parcel']);
    } finally {
      cluster.environment = root;
    }
  };
  const page = await cluster.open(t, '/access');
  await row(page, 'billing').getByText('password, 1 access key').waitFor();
  await row(page, 'billing').getByRole('cell', { name: 'local', exact: true }).waitFor();
  await row(page, 'root').getByText('administrator file').waitFor();
  await check(page, 'access-users');

  let dialog = await open(page, 'Create role');
  await dialog.getByLabel('Name').fill('couriers');
  await confirm(dialog, 'Create');
  await link(page, 'Roles').click();
  await row(page, 'couriers').waitFor();
  await check(page, 'access-roles');

  dialog = await open(page, 'Create user');
  await dialog.getByLabel('Name').fill('shipping');
  await dialog.getByLabel('Password').fill(PASSWORD);
  await dialog.getByLabel('couriers').check();
  await check(page, 'access-create-user');
  await confirm(dialog, 'Create');
  await page.getByRole('heading', { name: 'User shipping' }).waitFor();
  await page.getByText('local: a token with this name gets none').waitFor();

  const decision = page.getByRole('status', { name: 'Decision' });
  await page.getByRole('combobox', { name: 'Operation' }).selectOption('write');
  await page.getByLabel('Resource name').fill('orders.new');
  await button(page, 'Check').click();
  await decision.getByText('Denied with a password: nothing allows it').waitFor();
  assert.throws(send, /permission denied/);

  dialog = await open(page, 'Add rule');
  await dialog.getByLabel('Applies to').selectOption('role');
  await dialog.getByLabel('Role name').selectOption('couriers');
  await dialog.getByRole('checkbox', { name: 'write' }).check();
  await dialog.getByLabel('Resource name').fill('orders.*');
  await check(page, 'access-add-rule');
  await confirm(dialog, 'Add');
  await decision.getByText(/Allowed .*: rule \d+ allows it: allow role:couriers write/).waitFor();
  await eventually(send);
  await row(page, 'role couriers').waitFor();
  await check(page, 'access-user');

  dialog = await open(page, 'Change limits');
  await dialog.getByLabel('Connections').fill('20');
  await confirm(dialog, 'Save');
  await page.getByText('20 connections').waitFor();

  await confirm(await open(page, 'Disable'), 'Disable');
  await decision.getByText(/Denied .*: the login is refused: .* is disabled/).waitFor();
  await eventually(() => assert.throws(send, /disabled/));
  await confirm(await open(page, 'Enable'), 'Enable');

  await confirm(await open(page, 'Delete', row(page, 'role couriers')), 'Delete');
  await eventually(() => assert.throws(send, /permission denied/));

  dialog = await open(page, 'Change roles');
  await dialog.getByLabel('couriers').uncheck();
  await dialog.getByLabel('writer').check();
  await confirm(dialog, 'Save');
  await decision.getByText(/Allowed .*: the built-in role writer allows it/).waitFor();
  await eventually(send);

  dialog = await open(page, 'Set password');
  await dialog.getByLabel('New password').fill('another long password');
  await confirm(dialog, 'Save');
  await eventually(() => assert.throws(send, /wrong password/));

  dialog = await open(page, 'Delete user');
  await dialog.getByLabel('to confirm').fill('shipping');
  await confirm(dialog, 'Delete user');
  await link(page, 'Roles').click();
  await confirm(await open(page, 'Delete', row(page, 'couriers')), 'Delete');
  assert.doesNotMatch(
    cluster.cli(['user', 'list']) + cluster.cli(['role', 'list']),
    /shipping|couriers/,
  );

  await link(page.getByRole('navigation', { name: 'Sections' }), 'Rules').click();
  await row(page, 'role fulfilment').waitFor();
  await check(page, 'access-rules');
});

test('the check asks again, and answers for a kind of login', async (t) => {
  const page = await cluster.open(t, '/access?user=warehouse');
  const decision = page.getByRole('status', { name: 'Decision' });
  await page.getByLabel('Resource name').fill(' orders.old ');
  await button(page, 'Check').click();
  await decision.getByText('Allowed with a password').waitFor();
  // A hidden page does not poll, so only the button can bring the new answer.
  await page.evaluate(() => Object.defineProperty(document, 'hidden', { value: true }));
  const question = ['warehouse', 'read', 'queue', 'orders.old'];
  const { rule } = cluster.json(['rule', 'deny', ...question]);
  await eventually(() => assert.throws(() => cluster.cli(['rule', 'check', ...question])));
  await button(page, 'Check').click();
  await decision.getByText(`Denied with a password: rule ${rule} denies it`).waitFor();

  await page.getByLabel('Resource name').fill('orders.new');
  await page.getByRole('combobox', { name: 'Login' }).selectOption('certificate');
  await button(page, 'Check').click();
  await decision.getByText('Denied with a certificate: the login is refused').waitFor();
  await page.getByRole('combobox', { name: 'Login' }).selectOption('token');
  await page.getByLabel('Roles in the token').fill('other, reader');
  await check(page, 'access-check-token');
  await button(page, 'Check').click();
  await decision.getByText(/with a token: the login is refused: this node accepts no/).waitFor();
});

test('forms drop the spaces around a name, and pages show those of existing names', async (t) => {
  cluster.cli(['queue', 'create', 'padded ']);
  const page = await cluster.open(t, '/queues?search=padded%20');
  const shown = 'padded‹U+0020›';
  await link(page, shown).waitFor();
  let dialog = await open(page, 'Create queue');
  await dialog.getByLabel('Name', { exact: true }).fill(' padded\u00a0');
  await confirm(dialog, 'Create');
  await page.getByRole('heading', { name: 'Queue padded', exact: true }).waitFor();

  dialog = await open(page, 'Send message');
  await dialog.getByLabel('Body').fill(' body ');
  await dialog.getByLabel('Headers').fill('tenant = acme ');
  const sent = page.waitForRequest('**/api/queue/send');
  await button(dialog, 'Send').click();
  const { value, headers } = (await sent).postDataJSON().content;
  assert.deepEqual([value, headers], [' body ', [['tenant', 'acme']]]);

  await page.goto(cluster.url('/messages'));
  await page.getByRole('searchbox', { name: 'Id' }).fill(' job-2 ');
  await button(page, 'Find').click();
  await page.waitForURL('**/messages?id=job-2');

  await page.goto(cluster.url('/access'));
  dialog = await open(page, 'Create user');
  await dialog.getByLabel('Name').fill('carl ');
  await dialog.getByLabel('Password').fill(` ${PASSWORD} `);
  const created = page.waitForRequest('**/api/access/user/create');
  await confirm(dialog, 'Create');
  assert.equal((await created).postDataJSON().password, ` ${PASSWORD} `);
  await page.getByRole('heading', { name: 'User carl', exact: true }).waitFor();
  dialog = await open(page, 'Add rule');
  await dialog.getByLabel('User name').fill(' carl ');
  await dialog.getByRole('checkbox', { name: 'read' }).check();
  await dialog.getByLabel('Resource name').fill(`${shown} `);
  await confirm(dialog, 'Add');
  await row(page, shown).waitFor();
  cluster.cli(['rule', 'check', 'carl', 'read', 'queue', 'padded ']);
});

test('a user whose name is also in the administrator file is described as such', async (t) => {
  cluster.cli(['user', 'create', 'twin', '--new-password-file=-', '--role=reader'], PASSWORD);
  appendFileSync(join(cluster.directory, 'administrator'), `\ntwin:${PASSWORD}\n`);
  const page = await cluster.open(t, '/access?user=twin');
  await page.getByText("Only the file's password is accepted").waitFor();
  await page.getByText("administrator with the file's password; otherwise reader").waitFor();
  const dialog = await open(page, 'Disable');
  await dialog.getByText('does not affect the password in the administrator file').waitFor();
  await confirm(dialog, 'Disable');
  await page.getByText("the administrator file's password still works").waitFor();
  await check(page, 'access-file-namesake');
});

test('a reader sees only their own connections, and no users', async (t) => {
  await kafka(t, 1, 'billing', 'invoice-producer');
  const page = await cluster.open(t, '/connections', { user: 'auditor' });
  await page.getByText('These are your own connections.').waitFor();
  assert.ok(await button(row(page, 'auditor').first(), 'Disconnect').isDisabled());
  assert.equal(await row(page, 'billing').count(), 0);
  await link(page, 'Access').click();
  await page.getByText('Your roles: reader.').waitFor();
  await check(page, 'access-not-permitted');
});

test('a node that does not respond is named', async (t) => {
  const page = await cluster.open(t, '/connections');
  await row(page, 'Mozilla').first().waitFor();
  process.kill(cluster.pids[2], 'SIGSTOP');
  t.after(() => process.kill(cluster.pids[2], 'SIGCONT'));
  await page.getByText('no response from node 3').waitFor();
  await row(page, 'Mozilla').first().waitFor();
  await check(page, 'connections-node-down');
});

test('logging out makes the browser forget the password', async (t) => {
  // The browser answers no challenge by itself, and remembers the password in the first URL.
  const page = await cluster.open(t, '/livez', { user: '' });
  const home = new URL(cluster.url('/'));
  Object.assign(home, { username: 'root', password: PASSWORD });
  await page.goto(home.href);
  await page.goto(cluster.url('/queues'));
  await page.getByText('Logged in as root').waitFor();
  page.errors = page.errors.filter((it) => !it.includes('@127.0.0.1'));
  const status = async (path) => {
    const response = page.waitForResponse(cluster.url(path));
    await page.goto(cluster.url(path)).catch(() => {});
    return (await response).status();
  };
  const reloaded = page.waitForResponse(cluster.url('/'));
  await page.getByRole('button', { name: 'Log out' }).click();
  assert.equal((await reloaded).status(), 401);
  assert.equal(await status('/api/session'), 401);
  page.errors = page.errors.filter((it) => !it.includes('@127.0.0.1'));
});
