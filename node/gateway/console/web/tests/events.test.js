// What happened to this order? Event streams, schemas and unfinished transactions.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { check, eventually, MARKUP, useCluster } from './fixture.js';
import { beginKafkaTransaction, prepareUnit } from './transactions.js';

const cluster = useCluster({ nodes: 1 });

const region = (page, name) => page.getByRole('region', { name, exact: true });
const button = (scope, name) => scope.getByRole('button', { name, exact: true });
const link = (scope, name) => scope.getByRole('link', { name, exact: true });
const hiddenWidth = (table) => table.evaluate((it) => it.scrollWidth - it.clientWidth);
const hasTexts = (locator, texts) =>
  eventually(async () => assert.deepEqual(await locator.allTextContents(), texts));

function append(stream, type, data, ...options) {
  cluster.cli(['event', 'append', stream, `--type=${type}`, ...options], data);
}

function register(subject, format, schema, ...options) {
  const text = typeof schema === 'string' ? schema : JSON.stringify(schema);
  cluster.cli(['schema', 'register', subject, '-', `--format=${format}`, ...options], text);
}

test('an order is found among the events, and read as a timeline', async (t) => {
  const page = await cluster.open(t, '/events');
  await page.getByText('No event stores found').waitFor();
  await check(page, 'events-empty');

  const customer = '--tag=customer:ann';
  const placed = '{"order":9007199254740993,"items":[{"sku":"tea-250g","quantity":2}]}';
  append('order-17', 'OrderPlaced', placed, customer, '--metadata={"source":"checkout"}');
  append('order-18', 'OrderPlaced', '{"total":12.5}', '--tag=customer:bob');
  append('order-17', 'PaymentFailed', JSON.stringify({ reason: MARKUP }), customer);
  append(MARKUP, MARKUP, MARKUP, `--tag=${MARKUP}`);
  append('order-17', 'OrderCancelled', '{"by":"payment timeout"}', customer);
  const scan = 'x'.repeat(200_000);
  append('invoice-1', 'InvoiceScanned', scan, '--content-type=text/plain');
  cluster.cli(['event', 'create-store', '--store=billing']);
  await page.reload();
  const streams = region(page, 'Events').getByRole('rowheader');
  await hasTexts(streams, ['invoice-1', 'order-17', MARKUP, 'order-17', 'order-18', 'order-17']);
  await check(page, 'events');
  assert.equal(await hiddenWidth(region(page, 'Events')), 0);

  await page.getByLabel('Stream starts with').fill('order-');
  await page.getByLabel('Type', { exact: true }).fill('OrderPlaced');
  await button(page, 'Filter').click();
  await hasTexts(streams, ['order-18', 'order-17']);
  append('order-19', 'OrderPlaced', '{}');
  await button(page, 'Filter').click();
  await hasTexts(streams, ['order-19', 'order-18', 'order-17']);
  await page.getByLabel('Contains text').fill('ORDER-1');
  await page.getByLabel('Filter (CEL)').fill('key != "order-17"');
  await button(page, 'Filter').click();
  await hasTexts(streams, ['order-19', 'order-18']);
  await link(page, 'customer:bob').click();
  await hasTexts(streams, ['order-18']);

  await page.getByLabel('Stream name').fill('order-17');
  await button(page, 'Open stream').click();
  const types = page.getByRole('heading', { level: 3 });
  await hasTexts(types, ['OrderPlaced', 'PaymentFailed', 'OrderCancelled']);
  await region(page, 'Revision 0 data').getByText('9007199254740993').waitFor();
  await page.getByText('Id and metadata').click();
  await region(page, 'Revision 0 metadata').getByText('checkout').waitFor();
  await check(page, 'stream');

  await link(page, 'Show newest first').click();
  await hasTexts(types, ['OrderCancelled', 'PaymentFailed', 'OrderPlaced']);
  cluster.cli(['event', 'alter', 'order-17', '--truncate-before=1']);
  await button(page, 'Refresh').click();
  await page.getByText('The events before revision 1 are').waitFor();
  await hasTexts(types, ['OrderCancelled', 'PaymentFailed']);

  cluster.cli(['event', 'delete', 'order-18']);
  await page.goto(cluster.url('/stream?name=order-18'));
  await page.getByText('This stream is deleted.').waitFor();
  await check(page, 'stream-deleted');

  await page.goto(cluster.url('/stream?name=invoice-1'));
  await page.getByText('Only the beginning is shown.').waitFor();
  const [file] = await Promise.all([page.waitForEvent('download'), link(page, 'Download').click()]);
  assert.equal(readFileSync(await file.path(), 'utf8'), scan);

  await link(page, 'Events').click();
  await page.getByRole('combobox').selectOption('billing');
  await page.getByText('This store has no events.').waitFor();
});

test('the versions of a schema are compared', async (t) => {
  const page = await cluster.open(t, '/schemas');
  await page.getByText('No subjects found').waitFor();
  await check(page, 'schemas-empty');

  const record = (name, fields) => ({ type: 'record', name, fields });
  const text = (name) => ({ name, type: 'string' });
  const first = [text('id'), text('customer'), { name: 'total', type: 'int' }];
  const second = [...first.slice(0, 2), { name: 'total', type: 'long' }];
  const address = { name: 'address', type: ['null', 'Address'], default: null, doc: MARKUP };
  register('address', 'avro', record('Address', [text('street'), text('city')]));
  register('orders-value', 'avro', record('Order', first), '--label=1.0');
  register('orders-value', 'avro', record('Order', second), '--label=2.0');
  const third = record('Order', [...second, address]);
  register('orders-value', 'avro', third, '--label=3.0', '--reference=Address=address');
  register(MARKUP, 'protobuf', 'syntax = "proto3"; message Payment { int64 cents = 1; }');
  const patch = '[{"op":"add","path":"/address","value":null}]';
  cluster.cli(['schema', 'converter', 'set', 'orders-value', '2.0', '3.0', '-'], patch);
  const subjects = region(page, 'Subjects').getByRole('rowheader');
  await hasTexts(subjects, [MARKUP, 'address', 'orders-value']);
  await check(page, 'schemas');

  await page.getByLabel('Search subjects').fill('orders');
  await hasTexts(subjects, ['orders-value']);
  await link(page, 'orders-value').click();
  const changes = region(page, 'Changed lines');
  await changes.locator('ins', { hasText: '"name": "address"' }).waitFor();
  await link(page, 'address, version 1').waitFor();
  await page.getByText('From 2.0 to 3.0').click();
  await region(page, 'Patch of converter 1').getByText('/address').waitFor();
  await check(page, 'schema');

  await page.getByLabel('From version').selectOption('1');
  await page.getByLabel('To version').selectOption('2');
  await page.getByRole('heading', { name: 'Version 2' }).waitFor();
  await page.reload();
  await hasTexts(changes.locator('del, ins'), ['-      "type": "int"', '+      "type": "long"']);
  await hasTexts(changes.getByText('unchanged'), ['11 unchanged lines']);
  const shown = await region(page, 'Schema text').textContent();
  assert.deepEqual(JSON.parse(shown), record('Order', second));
});

test('unfinished transactions are committed and aborted', async (t) => {
  const page = await cluster.open(t, '/transactions');
  await page.getByText('No unfinished transactions found').waitFor();
  await check(page, 'transactions-empty');

  cluster.cli(['queue', 'create', 'shipping']);
  cluster.cli(['topic', 'create', 'payments']);
  await prepareUnit(cluster, { key: 'ship-order-17', queue: 'shipping', body: 'parcel-17' });
  await prepareUnit(cluster, { key: MARKUP, queue: 'shipping', body: 'parcel-18' });
  await beginKafkaTransaction(cluster, { name: 'billing-0', topic: 'payments' });
  await page.reload();
  const table = region(page, 'Transactions');
  await hasTexts(table.getByRole('rowheader'), ['ship-order-17', MARKUP, 'billing-0']);
  const [message, partition] = ['1 staged message in shipping', '1 partition in payments'];
  await hasTexts(table.getByRole('listitem'), [message, message, partition]);
  await check(page, 'transactions');
  assert.equal(await hiddenWidth(table), 0);

  for (const [name, action, picture, outcome] of [
    ['ship-order-17', 'Commit', 'transaction-commit', 'All its writes have taken effect.'],
    [MARKUP, 'Abort', 'transaction-abort', 'All its writes were discarded.'],
    ['billing-0', 'Abort', undefined, 'All its writes were discarded.'],
  ]) {
    await link(table, name).click();
    await region(page, 'Holdings').waitFor();
    assert.equal(await button(page, 'Commit').count(), name === 'billing-0' ? 0 : 1);
    if (!picture) await check(page, 'transaction');
    await button(page, action).click();
    const dialog = page.getByRole('dialog');
    await dialog.getByText('This cannot be undone.').waitFor();
    if (picture) await check(page, picture);
    await button(dialog, action).click();
    await page.getByText(outcome).waitFor();
    await link(page, 'All transactions').click();
  }
  assert.deepEqual(cluster.json(['transaction', 'list']), []);
  assert.deepEqual(cluster.cli(['queue', 'peek', 'shipping']).match(/parcel-\d+/g), ['parcel-17']);
});
