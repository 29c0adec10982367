// Where would this go?

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { check, eventually, MARKUP, useCluster } from './fixture.js';

const cluster = useCluster({ nodes: 1 });

const sent = (queue) => cluster.json(['queue', 'describe', queue]).sent_total;

async function tryKey(page, key) {
  await page.getByLabel('Routing key').fill(key);
  await page.getByRole('button', { name: 'Try' }).click();
}

/** Waits until the diagram marks exactly these exchanges, queues and topics as reached. */
function reaches(page, expected) {
  const diagram = page.getByRole('region', { name: 'Diagram' });
  return eventually(async () => {
    const links = diagram.getByRole('link', { name: /✓/ });
    const labels = await links.allTextContents();
    assert.deepEqual(labels.map((label) => label.split(' ')[0]).sort(), expected);
  });
}

test('the diagram shows where a routing key would go, without publishing', async (t) => {
  const queues = ['shipping', 'review', 'ledger', 'unmatched'];
  for (const queue of queues) cluster.cli(['queue', 'create', queue]);
  cluster.cli(['topic', 'create', 'archive']);
  for (const words of [
    ['exchange', 'create', 'checkout', '--kind=topic', '--alternate=fallback'],
    ['exchange', 'create', 'fallback', '--kind=fanout'],
    ['exchange', 'create', 'payments', '--kind=headers'],
    ['exchange', 'create', 'storefront', '--kind=fanout'],
    ['bind', 'storefront', '--to-exchange=checkout'],
    ['bind', 'checkout', 'shipping', '--key=eu.#'],
    ['bind', 'checkout', 'review', '--key=*.paid', '--filter=body.price > 100'],
    ['bind', 'checkout', '--to-exchange=payments', '--key=*.paid'],
    ['bind', 'payments', 'ledger', '--argument=currency=EUR'],
    ['bind', 'payments', 'archive', '--to-topic', '--argument=audit=yes'],
    ['bind', 'payments', '--to-exchange=checkout', '--argument=retry=yes'],
    ['bind', 'fallback', 'unmatched'],
  ]) {
    cluster.cli(words);
  }
  const page = await cluster.open(t, '/exchanges');
  await page.getByRole('link', { name: 'storefront' }).waitFor();
  await check(page, 'exchanges');
  await page.getByRole('link', { name: 'checkout' }).click();
  await page.getByRole('link', { name: 'storefront fanout exchange' }).waitFor();
  await page.getByRole('link', { name: 'checkout exchange, repeated' }).waitFor();
  assert.equal(await page.getByRole('button', { name: 'Unbind' }).count(), 8);

  await tryKey(page, 'eu.sent');
  await reaches(page, ['shipping']);
  await tryKey(page, 'us.sent');
  await reaches(page, ['fallback', 'unmatched']);
  await page.getByText('goes to the alternate exchange fallback').waitFor();
  await check(page, 'exchange-alternate');
  await page.getByText('Headers and body', { exact: true }).click();
  await page.getByLabel('Body').fill('{"price": 5}');
  await tryKey(page, 'us.paid');
  await page.getByText('Unroutable.').waitFor();
  await reaches(page, ['payments']);

  await page.getByLabel('Headers').fill('currency=EUR');
  await page.getByLabel('Body').fill('{"price": 120}');
  const urls = [];
  page.on('request', (request) => urls.push(request.url()));
  await tryKey(page, 'eu.paid');
  await page.getByText('Reaches 3 destinations').waitFor();
  assert.doesNotMatch([page.url(), ...urls].join(), /price|EUR|paid/);
  await reaches(page, ['ledger', 'payments', 'review', 'shipping']);
  await check(page, 'exchange');
  assert.deepEqual(queues.map(sent), [0, 0, 0, 0]);

  await page.getByRole('button', { name: 'Publish a message' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('Body').fill('{"price": 120}');
  await dialog.getByLabel('Headers').fill('currency=EUR');
  await check(page, 'exchange-publish');
  await dialog.getByRole('button', { name: 'Publish' }).click();
  await dialog.getByText('Stored in 3 destinations').waitFor();
  assert.deepEqual(queues.map(sent), [1, 1, 1, 0]);
  await dialog.getByRole('button', { name: 'Close' }).click();
  await page.getByRole('link', { name: 'ledger ✓ queue' }).click();
  await page.waitForURL(/\/queue\?name=ledger$/);
});

test('long names stay distinct, and a long message is not cut', async (t) => {
  const name = 'vhost:shop:payments';
  cluster.cli(['exchange', 'create', name, '--kind=consistent-hash']);
  const queues = [1, 2, 3].map((number) => `customer-payment-notifications-worker-${number}`);
  for (const queue of queues) {
    cluster.cli(['queue', 'create', queue]);
    cluster.cli(['bind', name, queue, '--key=10']);
  }
  const page = await cluster.open(t, `/exchange?name=${name}`);
  for (const key of ['ann', 'bob', 'eve']) {
    const before = queues.map(sent);
    cluster.cli(['publish', name, 'paid', `--key=${key}`]);
    const chosen = queues.findIndex((queue, at) => sent(queue) > before[at]);
    await tryKey(page, key);
    await reaches(page, [`customer-p…otifications-worker-${chosen + 1}`]);
  }
  await check(page, 'exchange-hash');
  await page.getByRole('button', { name: 'Clear' }).click();
  await reaches(page, []);
  assert.equal(await page.getByLabel('Routing key').inputValue(), '');
  await tryKey(page, 'ann');
  await page.getByText('Reaches 1 destination').waitFor();

  await page.getByText('Headers and body', { exact: true }).click();
  await page.getByLabel('Body').fill(JSON.stringify({ note: '注'.repeat(2_000) }));
  const response = page.waitForResponse((it) => it.request().postData()?.includes('注'));
  await tryKey(page, 'ann');
  assert.equal((await response).status(), 200);
  await page.getByRole('button', { name: 'Add binding' }).click();
  assert.equal(await page.getByLabel('Destination name').inputValue(), 'vhost:shop:');
});

test('an exchange is created, bound, unbound and deleted', async (t) => {
  cluster.cli(['queue', 'create', 'jobs']);
  const keys = () => cluster.json(['exchange', 'bindings', MARKUP]).map(({ key }) => key);
  const page = await cluster.open(t, '/exchanges');
  const dialog = page.getByRole('dialog');
  await page.getByRole('button', { name: 'Create exchange' }).click();
  await dialog.getByLabel('Name', { exact: true }).fill(MARKUP);
  await check(page, 'exchange-create');
  await dialog.getByRole('button', { name: 'Create' }).click();
  await page.getByText('No bindings to show').waitFor();
  await check(page, 'exchange-empty');

  for (const key of [MARKUP, 'resize']) {
    await page.getByRole('button', { name: 'Add binding' }).click();
    await dialog.getByLabel('Destination name').fill('jobs');
    await dialog.getByLabel('Binding key').fill(key);
    if (key === 'resize') await check(page, 'exchange-bind');
    await dialog.getByRole('button', { name: 'Bind' }).click();
    await dialog.waitFor({ state: 'detached' });
  }
  assert.deepEqual(keys(), [MARKUP, 'resize']);

  await page.getByRole('searchbox').fill('RESIZE');
  await page.getByText("Showing 1 of this exchange's 2 bindings").waitFor();
  await page.getByRole('row', { name: 'resize' }).getByRole('button', { name: 'Unbind' }).click();
  await dialog.getByRole('button', { name: 'Unbind' }).click();
  await page.getByText('Nothing matches.').waitFor();
  assert.deepEqual(keys(), [MARKUP]);

  await page.getByRole('button', { name: 'Delete' }).click();
  await dialog.getByLabel('to confirm').fill(MARKUP);
  await check(page, 'exchange-delete');
  await dialog.getByRole('button', { name: 'Delete' }).click();
  await page.waitForURL(/\/exchanges$/);
  assert.ok(cluster.json(['exchange', 'list']).every(({ exchange }) => exchange !== MARKUP));
});
