// Behavior that all pages share: navigation, empty states, and failed nodes.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { check, eventually, useCluster } from './fixture.js';

const cluster = useCluster();

/** Opens each page of the navigation, and checks it. */
async function checkEveryPage(page, suffix) {
  const links = await page
    .getByRole('navigation', { name: 'Pages', exact: true })
    .getByRole('link')
    .all();
  assert.ok(links.length >= 14);
  for (const link of links) {
    await link.click();
    await link.and(page.locator('[aria-current]')).waitFor();
    const name = (await link.getAttribute('href')).slice(1) || 'overview';
    await check(page, `${name}-${suffix}`);
    assert.deepEqual(await page.locator('main .error').allTextContents(), [], name);
  }
}

test('every page works on an empty cluster', async (t) => {
  const page = await cluster.open(t, '/');
  await checkEveryPage(page, 'empty');
  await page.setViewportSize({ width: 390, height: 800 });
  const last = await page.locator('.pages a').last().boundingBox();
  assert.ok(last.x + last.width <= 390, 'a narrow screen shows all links');
});

test('the page of an object that does not exist says so', async (t) => {
  for (const path of ['/queue', '/topic', '/group', '/exchange', '/schema', '/stream']) {
    const page = await cluster.open(t, `${path}?name=missing`);
    const hasText = path === '/stream' ? 'No event was ever appended' : 'missing';
    await page.locator('main .error, main .caution', { hasText }).waitFor();
    await page.close();
  }
});

test('a list is searched and sorted with the keyboard, and its URL keeps the state', async (t) => {
  for (const name of ['mail-a', 'mail-b', 'payments']) cluster.cli(['queue', 'create', name]);
  const page = await cluster.open(t, '/queues');
  const names = (expected) =>
    eventually(async () =>
      assert.deepEqual(await page.locator('tbody .name').allTextContents(), expected),
    );
  await names(['mail-a', 'mail-b', 'payments']);
  await page.keyboard.press('/');
  await page.keyboard.type('mail');
  await names(['mail-a', 'mail-b']);
  await page.getByRole('link', { name: 'Queue', exact: true }).press('Enter');
  await names(['mail-b', 'mail-a']);
  assert.equal(page.url(), cluster.url('/queues?search=mail&sort=-name'));
  await page.reload();
  await names(['mail-b', 'mail-a']);
  assert.equal(await page.getByRole('searchbox').inputValue(), 'mail');
  await page.goBack();
  await names(['mail-a', 'mail-b']);

  const link = page.getByRole('link', { name: 'Queues', exact: true });
  await link.click();
  await link.click();
  await page.getByRole('searchbox').focus();
  await page.goBack();
  await names(['mail-a', 'mail-b']);
  assert.equal(await page.getByRole('searchbox').inputValue(), 'mail');
});

test('a dialog keeps its input during polls, and reports a failure after Escape', async (t) => {
  const page = await cluster.open(t, '/queues');
  const [opener, dialog] = [
    page.getByRole('button', { name: /^Create/ }),
    page.getByRole('dialog'),
  ];
  const name = dialog.getByRole('textbox').first();
  await opener.press('Enter');
  await name.fill('slow');
  for (const _ of [1, 2]) await page.waitForResponse(/\/api\/(queues|session)/);
  assert.equal(await name.inputValue(), 'slow');

  const request = new Promise((resolve) => page.route('**/api/queue/create', resolve));
  await name.press('Enter');
  await dialog.getByRole('button', { name: 'Cancel', disabled: true }).waitFor();
  await page.keyboard.press('Escape');
  await page.locator('dialog').waitFor({ state: 'detached' });
  await (await request).fulfill({
    status: 504,
    contentType: 'text/html',
    body: '<h1>Timeout</h1>',
  });
  await dialog.getByText('The change may or may not have been made.').waitFor();
});

test('the focus returns after a result, and after the Back button closes a dialog', async (t) => {
  const page = await cluster.open(t, '/queue?name=mail-a&tab=messages');
  await page.getByRole('button', { name: /^Send/ }).click();
  await page.getByRole('dialog').getByLabel('Body', { exact: true }).fill('hello');
  await page.getByRole('dialog').getByRole('button', { name: /^Send/ }).click();
  await page.locator('dialog button:focus', { hasText: 'Close' }).waitFor();
  await page.keyboard.press('Enter');
  await page.locator('button:focus', { hasText: 'Send' }).waitFor();

  await page.reload();
  await page.locator('tbody a').first().press('Enter');
  await page.getByRole('dialog').waitFor();
  await page.goBack();
  await page.locator('tbody a:focus').waitFor();
});

test('data that is loaded only once is loaded again if the node did not respond', async (t) => {
  const page = await cluster.open(t, '/shards');
  await page.route('**/api/messages?*', (route) => route.abort(), { times: 1 });
  const response = page.waitForResponse('**/api/messages?*');
  await page.goto(cluster.url('/messages?id=order-1'));
  assert.equal((await response).status(), 200);
});

test('every column of every list can be sorted', async (t) => {
  cluster.cli(['topic', 'create', 'orders']);
  cluster.cli(['produce', 'orders'], 'one\n');
  cluster.cli(['group', 'reset', 'billing', '--topic=orders', '--from=earliest']);
  cluster.cli(['subscription', 'create', 'audit', 'orders']);
  cluster.cli(['exchange', 'create', 'events', '--kind=topic']);
  cluster.cli(['queue', 'send', 'payments', 'one']);
  for (const path of [
    '/queues',
    '/topics',
    '/groups',
    '/subscriptions',
    '/exchanges',
    '/connections',
    '/shards',
  ]) {
    const page = await cluster.open(t, path);
    await page.locator('thead a').first().waitFor();
    for (const link of await page.locator('thead a').all()) {
      const response = await page.request.get(
        cluster.url(`/api${await link.getAttribute('href')}`),
      );
      assert.equal(response.status(), 200, await response.text());
    }
    await page.close();
  }
});

test('a page whose node stops responding is marked as stale, and recovers', async (t) => {
  const page = await cluster.open(t, '/queues');
  await page.getByRole('link', { name: 'payments' }).waitFor();
  // A hidden tab only keeps its title current.
  const setHidden = (value) =>
    page.evaluate((value) => {
      Object.defineProperty(document, 'hidden', { value, configurable: true });
      document.dispatchEvent(new Event('visibilitychange'));
    }, value);
  await setHidden(true);
  for (const _ of [1, 2]) await page.waitForResponse('**/api/session');
  const polled = new Set();
  page.on('request', (request) => polled.add(new URL(request.url()).pathname));
  process.kill(cluster.pids[0], 'SIGSTOP');
  t.after(() => process.kill(cluster.pids[0], 'SIGCONT'));
  await page.getByText('Node 1 is not responding. Showing data from').waitFor();
  assert.deepEqual([...polled], ['/api/session']);
  await setHidden(false);
  await eventually(async () => assert.match(await page.title(), /^Out of date/));
  assert.ok(await page.getByRole('link', { name: 'payments' }).isVisible());
  await check(page, 'stale');
  process.kill(cluster.pids[0], 'SIGCONT');
  await page.locator('.banner').waitFor({ state: 'detached' });
  cluster.cli(['cluster', 'health', '--wait=1min']);
  cluster.cli(['queue', 'create', 'later']);
  await page.getByRole('link', { name: 'later' }).waitFor();
});

test('every page works while a node is down, and shows the problem', async (t) => {
  cluster.cli(['event', 'append', 'order-1', '--type=OrderPlaced'], '{}\n');
  cluster.cli(['schema', 'register', 'orders-value', '-', '--format=avro'], '"string"');
  process.kill(cluster.pids[2], 'SIGKILL');
  const page = await cluster.open(t, '/');
  await page.getByText(/^unreachable/).waitFor();
  await page
    .locator('header')
    .getByText(/problem/)
    .waitFor();
  await checkEveryPage(page, 'node-down');
  for (const path of [
    'queue?name=payments',
    'topic?name=orders',
    'group?name=billing',
    'exchange?name=events',
    'stream?name=order-1',
    'schema?name=orders-value',
  ]) {
    await page.goto(cluster.url(`/${path}`));
    await check(page, `${path.split('?')[0]}-node-down`);
  }
});
