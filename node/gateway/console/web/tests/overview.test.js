// The overview names everything that is blocked or behind, and never claims more than it knows.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { check, MARKUP, useCluster } from './fixture.js';

const cluster = useCluster({ nodes: 3 });
const ALL_CLEAR = 'Nothing needs attention';

const card = (page, name) =>
  page.getByRole('listitem').filter({ has: page.getByRole('heading', { name, exact: true }) });

const deadLetters = (page) => page.locator('dt:text-is("Dead letters") + dd');

/** Creates a queue, and rejects one message in it. */
function reject(queue, setting) {
  cluster.cli(['queue', 'create', queue, `--set=${setting}`]);
  cluster.cli(['queue', 'send', queue, MARKUP]);
  const [{ receipt }] = cluster.json(['queue', 'receive', queue]);
  cluster.cli(['queue', 'reject', queue, receipt]);
}

test('an idle cluster needs no attention', async (t) => {
  const page = await cluster.open(t, '/');
  await page.getByText(ALL_CLEAR).waitFor();
  await check(page, 'overview-empty');
  await page.getByRole('link', { name: 'Subscriptions', exact: true }).click();
  await page.getByText('No durable subscriptions.').waitFor();
  await check(page, 'subscriptions-empty');
});

test('dead letters, backlogs and lag are listed with links', async (t) => {
  cluster.cli(['topic', 'create', 'orders', '--partitions=3']);
  cluster.cli(['produce', 'orders'], 'order\n'.repeat(5_000));
  cluster.cli(['subscription', 'create', 'audit', 'orders', '--from=earliest']);
  for (const group of ['billing', MARKUP]) {
    cluster.cli(['group', 'reset', group, '--topic=orders', '--from=earliest']);
  }
  cluster.cli(['exchange', 'create', 'failures', '--kind=fanout']);
  for (const queue of ['failed-jobs', 'emails']) cluster.cli(['queue', 'create', queue]);
  cluster.cli(['bind', 'failures', 'failed-jobs']);
  cluster.cli(['queue', 'send', 'emails', 'welcome']);
  reject('thumbnails', 'dead_letter_exchange=failures');
  reject('invoices', 'dead_letter=misspelled');

  const page = await cluster.open(t, '/');
  for (const [title, name, amount] of [
    ['Dead letters', 'failed-jobs', '1 message'],
    ['Stuck dead letters', 'invoices', '1 message'],
    ['Queues without a consumer', 'emails', '1 waiting message'],
    ['Groups without a consumer', 'billing', '5,000 unread records'],
    ['Subscriptions that are behind', 'audit', '5,000 unread records'],
  ]) {
    await card(page, title).getByText(`${name} ${amount}`).waitFor();
  }
  await deadLetters(page).getByText('2', { exact: true }).waitFor();
  assert.equal(await page.getByText(ALL_CLEAR).count(), 0);
  const queue = page.getByRole('link', { name: 'failed-jobs' });
  assert.equal(await queue.getAttribute('href'), '/queue?name=failed-jobs');
  await check(page, 'overview');

  await page.getByRole('link', { name: 'audit', exact: true }).click();
  await page.getByRole('row', { name: /^audit.*no consumer.*5,000/ }).waitFor();
  await check(page, 'subscriptions');
});

test('a queue that drops messages shows its limit and its consumer', async (t) => {
  cluster.cli(['queue', 'create', 'prices', '--set=length_max=2', '--set=overflow=drop-head']);
  for (const price of ['1', '2', '3']) cluster.cli(['queue', 'send', 'prices', price]);
  cluster.cli(['queue', 'receive', 'prices', '--consumer=ticker']);

  const page = await cluster.open(t, '/', { node: 2 });
  const finding = card(page, 'Dropped messages');
  await finding.getByText(/grpc 127\.0\.0\.1:\d+ ticker/).waitFor();
  await finding.getByRole('link', { name: 'prices' }).click();
  await page.locator('dt:text-is("Length") + dd').getByText('of 2').waitFor();
  await page.getByText('recently dropped 1 message').waitFor();
  await page.getByRole('row', { name: /^127\.0\.0\.1:\d+ ticker grpc/ }).waitFor();
  await check(page, 'queue-dropping');
});

test('a node that is down is reported with advice, and the figures as incomplete', async (t) => {
  const page = await cluster.open(t, '/');
  process.kill(cluster.pids[2], 'SIGKILL');
  await page.getByRole('heading', { name: 'Cluster problems' }).waitFor();
  await page.getByText('no response from node 3').first().waitFor();
  await page.getByRole('row', { name: /^3 unreachable/ }).waitFor();
  await deadLetters(page).getByText('≥ 2', { exact: true }).waitFor();
  await check(page, 'overview-node-down');
  await page.goto(cluster.url('/groups'));
  await page.getByRole('row', { name: /^billing.*5,000/ }).waitFor();
  await check(page, 'groups-node-down');
});
