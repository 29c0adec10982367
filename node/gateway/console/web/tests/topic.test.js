// The topic pages: browsing, following, sending, and managing a topic.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { check, eventually, MARKUP, useCluster } from './fixture.js';

const START_MS = Math.floor(Date.now() / 1_000) * 1_000 - 3_600_000;
const LARGE_INTEGER = '12345678901234567890123';
const PAYMENT = {
  type: 'record',
  name: 'Payment',
  fields: [
    { name: 'payer', type: 'string' },
    { name: 'cents', type: 'long' },
  ],
};

const order = (id) => ({
  partition: id % 3,
  timestamp_ms: START_MS + 1_000 * id,
  key: `customer-${id % 100}`,
  value: JSON.stringify({ id, total: (id * 37) % 500, status: id % 7 ? 'paid' : 'refunded' }),
});

function produce(topic, records) {
  const lines = records.map((record) => `${JSON.stringify(record)}\n`);
  cluster.cli(['produce', topic, '--input=json'], lines.join(''));
}

function consume(topic) {
  const lines = cluster.cli(['--output=json', 'consume', topic, '--until-end']).split('\n');
  return lines.filter(Boolean).map((line) => JSON.parse(line));
}

const cluster = useCluster({ nodes: 1 }, () => {
  cluster.cli(['topic', 'create', 'orders', '--partitions=3']);
  produce(
    'orders',
    Array.from({ length: 300 }, (_, id) => order(id)),
  );
  cluster.cli(['subscription', 'create', 'audit', 'orders', '--from=earliest']);
  cluster.cli(['consume', 'orders', '--group=billing', '--from=earliest', '--count=100']);
});

const table = (page, name) => page.getByRole('region', { name, exact: true });
const rows = (page) => table(page, 'Records').locator('tbody tr');
const button = (scope, name) => scope.getByRole('button', { name, exact: true });
const field = (scope, name) => scope.getByLabel(name, { exact: true });
const tab = (page, name) => page.getByRole('navigation', { name: 'Sections' }).getByText(name);

/** Waits until the list begins with these orders, or with `isAll` consists of them. */
function expectOrders(page, ids, { isAll = false } = {}) {
  return eventually(async () => {
    const texts = await rows(page).allTextContents();
    const shown = texts.map((text) => Number(text.match(/"id":(\d+)/)[1]));
    assert.deepEqual(isAll ? shown : shown.slice(0, ids.length), ids);
  });
}

async function select(page, show, fields = {}) {
  await page.getByRole('combobox', { name: 'Show' }).selectOption({ label: show });
  for (const [name, value] of Object.entries(fields)) {
    await field(page.getByRole('form', { name: 'Select records' }), name).fill(value);
  }
  await button(page, 'Apply').click();
}

async function openDialog(page, label) {
  await button(page, label).click();
  return page.getByRole('dialog');
}

test('records are browsed by offset, time, key and filter, and nothing is committed', async (t) => {
  const offsets = () =>
    cluster.json(['group', 'describe', 'billing']).partitions.map((it) => it.offset);
  const before = offsets();
  const page = await cluster.open(t, '/topics');
  await page.getByRole('link', { name: 'orders' }).waitFor();
  await check(page, 'topics');
  await page.getByRole('link', { name: 'orders' }).click();
  await expectOrders(page, [299, 298, 297]);
  await check(page, 'topic-records');
  await button(page, 'Continue').click();
  await eventually(async () => assert.ok((await rows(page).count()) >= 100));

  await select(page, 'Oldest first');
  await expectOrders(page, [0, 1, 2]);
  await select(page, 'From an offset', { Offset: '98', Partition: '1' });
  await expectOrders(page, [295, 298], { isAll: true });
  const time = new Date(order(297).timestamp_ms).toISOString().slice(0, 19).replace(/:00$/, '');
  await select(page, 'From a time', { Time: time, Partition: '' });
  await expectOrders(page, [297, 298, 299], { isAll: true });
  await select(page, 'Newest first', { Key: 'customer-7' });
  await expectOrders(page, [207, 107, 7], { isAll: true });
  await select(page, 'Newest first', { Key: '', Filter: 'body.id <' });
  await page.getByRole('alert').getByText('filter').waitFor();
  await select(page, 'Newest first', { Filter: 'body.status == "refunded" && body.id < 15' });
  await expectOrders(page, [14, 7, 0], { isAll: true });
  await page.getByText('Examined all 300.').waitFor();
  await page.goBack();
  await page.goBack();
  await expectOrders(page, [207, 107, 7], { isAll: true });
  assert.equal(await field(page, 'Key').inputValue(), 'customer-7');
  assert.deepEqual(offsets(), before);
});

test('the page shows partitions, consumers and charts', async (t) => {
  const page = await cluster.open(t, '/topic?name=orders&tab=partitions');
  await table(page, 'Partitions')
    .getByRole('row', { name: /^Partition 2 100 / })
    .waitFor();
  await check(page, 'topic-partitions');
  await tab(page, 'Consumers').click();
  await table(page, 'Groups')
    .getByRole('row', { name: /^billing 200 / })
    .waitFor();
  await table(page, 'Subscriptions').getByRole('link', { name: 'audit' }).waitFor();
  await check(page, 'topic-consumers');
  await tab(page, 'Charts').click();
  await check(page, 'topic-charts');
});

test('any value is shown safely, and can be downloaded', async (t) => {
  cluster.cli(['topic', 'create', 'mixed', '--set=message_bytes_max=17MiB']);
  const register = ['schema', 'register', 'payments-value', '-', '--format=avro'];
  const { id } = cluster.json(register, JSON.stringify(PAYMENT));
  const avro = Buffer.from([0, 0, 0, 0, id, 6, ...Buffer.from('ann'), 84]);
  produce('mixed', [
    { key: MARKUP, value: `{"big":${LARGE_INTEGER},"note":${JSON.stringify(MARKUP)}}` },
    { value: 'invoice\u202efdp.exe\u001b' },
    { value_base64: Buffer.from([0xff, 0xfe, 0, 0x41]).toString('base64') },
    { value_base64: avro.toString('base64') },
    { key: 'gone', value: null },
  ]);
  const page = await cluster.open(t, '/topic?name=mixed');
  const large = Buffer.alloc(16 << 20, 'large ');
  const dialog = await openDialog(page, 'Send record');
  await field(dialog, 'File').setInputFiles({
    name: 'large',
    mimeType: 'text/plain',
    buffer: large,
  });
  await button(dialog, 'Send').click();
  await dialog.getByText('Stored in partition 0 at offset 5.').waitFor();
  await button(dialog, 'Close').click();
  await rows(page).getByText('16 MiB').waitFor();
  await check(page, 'topic-mixed');
  assert.ok(await table(page, 'Records').evaluate((it) => it.scrollWidth <= it.clientWidth));

  for (const [offset, text, picture] of [
    [0, `"big": ${LARGE_INTEGER},`, 'topic-record'],
    [1, 'invoice‹U+202E›fdp.exe‹U+001B›'],
    [2, 'ff fe 00 41'],
    [3, '"cents": 42', 'topic-record-decoded'],
    [4, 'Tombstone'],
  ]) {
    await page.getByRole('link', { name: `Offset ${offset} in partition 0` }).click();
    await dialog.getByText(text).waitFor();
    if (picture) await check(page, picture);
    await button(dialog, 'Close').click();
  }

  await page.goto(cluster.url('/topic?name=mixed&record=0-5'));
  await dialog.getByText('Only the beginning is shown.').waitFor();
  assert.ok((await page.content()).length < 200_000);
  const download = page.waitForEvent('download');
  await dialog.getByRole('link', { name: 'Download' }).click();
  assert.ok(readFileSync(await (await download).path()).equals(large));
});

test('following shows new records, can pause, and reports what it skipped', async (t) => {
  cluster.cli(['topic', 'create', 'clicks', '--partitions=3']);
  produce('clicks', [order(0)]);
  const page = await cluster.open(t, '/topic?name=clicks');
  await select(page, 'Follow live');
  await page.getByText('Following.').waitFor();
  produce('clicks', [order(1)]);
  await expectOrders(page, [1], { isAll: true });
  await button(page, 'Pause').click();
  await page.getByText('Paused.').waitFor();
  produce(
    'clicks',
    Array.from({ length: 1_000 }, (_, at) => order(at + 2)),
  );
  await button(page, 'Resume').click();
  await expectOrders(page, [1_001, 1_000]);
  await page.getByText('Skipped about 950 records').waitFor();
  await check(page, 'topic-live');

  await button(page, 'Pause').click();
  await page.getByText('Paused.').waitFor();
  produce('clicks', [order(1_002), order(1_003)]);
  const dialog = await openDialog(page, 'Purge');
  await dialog.getByLabel('to confirm').fill('clicks');
  await button(dialog, 'Delete records').click();
  await dialog.waitFor({ state: 'detached' });
  await button(page, 'Resume').click();
  await page.getByText('Deleted before they could be shown: up to 2 records.').waitFor();
});

test('a topic is created, written to, edited, purged and deleted', async (t) => {
  const describe = () => cluster.json(['topic', 'describe', 'letters']);
  const page = await cluster.open(t, '/topics');
  const dialog = await openDialog(page, 'Create topic');
  const confirm = async (label) => {
    await button(dialog, label).click();
    await dialog.waitFor({ state: 'detached' });
  };
  await field(dialog, 'Name').fill('letters');
  await field(dialog, 'retention_ms').fill('1d');
  await check(page, 'topic-create');
  await confirm('Create');
  await page.getByText('No records. Send one').waitFor();
  await check(page, 'topic-empty');
  assert.equal(describe().settings.retention_ms, '86400000');

  await openDialog(page, 'Send record');
  await field(dialog, 'Value').fill(MARKUP);
  await field(dialog, 'Key').fill('ann');
  await field(dialog, 'Headers').fill('query=a=b');
  await check(page, 'topic-send');
  await button(dialog, 'Send').click();
  await confirm('Close');
  const [{ key, value, headers }] = consume('letters');
  assert.deepEqual([key, value, headers], ['ann', MARKUP, [{ name: 'query', value: 'a=b' }]]);
  await page.getByRole('link', { name: 'Offset 0 in partition 0' }).click();
  await dialog.getByText('a=b').waitFor();
  await confirm('Close');

  await tab(page, 'Settings').click();
  await openDialog(page, 'Edit settings');
  await field(dialog, 'retention_ms').fill('');
  await field(dialog, 'retention_bytes').fill('1GiB');
  await check(page, 'topic-edit');
  await confirm('Save');
  await page.getByText('(1 GiB)').waitFor();
  await check(page, 'topic-settings');
  const { retention_ms, retention_bytes } = describe().settings;
  assert.deepEqual([retention_ms, retention_bytes], ['-1', '1073741824']);

  await tab(page, 'Partitions').click();
  await openDialog(page, 'Add partitions');
  await field(dialog, 'New total').fill('4');
  await confirm('Add partitions');
  assert.equal(describe().partitions.length, 4);

  await openDialog(page, 'Purge');
  assert.ok(await button(dialog, 'Delete records').isDisabled());
  await dialog.getByLabel('to confirm').fill('letters');
  await check(page, 'topic-purge');
  await confirm('Delete records');
  assert.deepEqual(consume('letters'), []);

  await openDialog(page, 'Delete topic');
  await dialog.getByLabel('to confirm').fill('letters');
  await confirm('Delete topic');
  await page.getByRole('heading', { name: 'Topics' }).waitFor();
  assert.throws(describe, /does not exist/);
});
