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
  await checkEveryPage(await cluster.open(t, '/'), 'empty');
});

test('the page of an object that does not exist says so', async (t) => {
  for (const path of ['/queue', '/topic', '/group', '/exchange', '/schema', '/stream']) {
    const page = await cluster.open(t, `${path}?name=missing`);
    await page.locator('main .error, main .empty').first().waitFor();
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
  await page.context().setOffline(true);
  await page.getByText('Node 1 is not responding. Showing data from').waitFor();
  await eventually(async () => assert.match(await page.title(), /^Out of date/));
  assert.ok(await page.getByRole('link', { name: 'payments' }).isVisible());
  await check(page, 'stale');
  await page.context().setOffline(false);
  await page.locator('.banner').waitFor({ state: 'detached' });
});

test('every page works while a node is down, and shows the problem', async (t) => {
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
  ]) {
    await page.goto(cluster.url(`/${path}`));
    await check(page, `${path.split('?')[0]}-node-down`);
  }
});
