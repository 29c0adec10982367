// Who is behind? Groups with members and lag by partition, and offset resets with a preview.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { test } from 'node:test';
import { check, eventually, MARKUP, useCluster } from './fixture.js';

const cluster = useCluster({ nodes: 1 });

const produce = (topic, partition, records) =>
  cluster.cli(['produce', topic, `--partition=${partition}`], 'order\n'.repeat(records));
const offsets = (group) =>
  cluster.json(['group', 'describe', group]).partitions.map(({ offset }) => offset);
const create = (group, topic) =>
  cluster.cli(['group', 'reset', group, `--topic=${topic}`, '--from=earliest']);
const button = (scope, name) => scope.getByRole('button', { name, exact: true });
const firstRow = (scope) => scope.locator('tbody tr').first();

test('the empty list says how to get a group', async (t) => {
  const page = await cluster.open(t, '/groups');
  await page.getByText('No consumer groups.').waitFor();
  await check(page, 'groups-empty');
  cluster.cli(['topic', 'create', 'orders', '--partitions=3']);
  for (const [partition, records] of [40, 5_000, 300].entries()) {
    produce('orders', partition, records);
  }
});

test('an operator finds the partition that is behind, and skips its records', async (t) => {
  for (const group of ['billing', MARKUP]) create(group, 'orders');
  const page = await cluster.open(t, '/groups');
  const row = page.getByRole('row', { name: /^billing/ });
  await row.getByRole('cell', { name: '5,340' }).waitFor();
  await page.getByRole('link', { name: MARKUP }).waitFor();
  await check(page, 'groups');

  await row.getByRole('link', { name: 'billing' }).click();
  await page.getByRole('heading', { name: 'Group billing' }).waitFor();
  const table = page.getByRole('region', { name: 'Lag by partition' });
  await table.getByRole('link', { name: 'Lag' }).click();
  await firstRow(table).getByRole('rowheader', { name: 'orders / 1' }).waitFor();
  await check(page, 'group');

  await button(page, 'Reset offsets').click();
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('Reset to').selectOption('latest');
  await dialog.getByLabel('Topic').fill('orders');
  await dialog.getByLabel('Partition number').fill('1');
  await button(dialog, 'Preview').click();
  await dialog.getByText('skip 5,000 records and read 0 records again').waitFor();
  await check(page, 'group-reset');
  assert.deepEqual(offsets('billing'), [0, 0, 0]);

  // Records that arrive after the preview are not skipped.
  produce('orders', 1, 10);
  await button(dialog, 'Apply to 1 partition').click();
  await dialog.getByText('Reset 1 offset.').waitFor();
  assert.deepEqual(offsets('billing'), [0, 5_000, 0]);
});

test('each kind of target gives its offsets, and an edit discards the preview', async (t) => {
  create('replay', 'orders');
  const page = await cluster.open(t, '/group?name=replay');
  await button(page, 'Reset offsets').click();
  const dialog = page.getByRole('dialog');
  const apply = button(dialog, 'Apply to 3 partitions');
  for (const [to, label, value, expected] of [
    ['offset', 'New offset', '100', [40, 100, 100]],
    ['shift', 'Records to shift by', '-50', [0, 50, 50]],
    ['time', 'Local time', '2200-01-01T00:00', [40, 5_010, 300]],
    ['time', 'Local time', '2001-01-01T00:00', [0, 0, 0]],
  ]) {
    await dialog.getByLabel('Reset to').selectOption(to);
    await dialog.getByLabel(label).fill(value);
    await button(dialog, 'Preview').click();
    await apply.click();
    await dialog.getByText('Reset 3 offsets.').waitFor();
    assert.deepEqual(offsets('replay'), expected, `${to} ${value}`);
  }
  await button(dialog, 'Preview').click();
  await apply.waitFor();
  await dialog.getByLabel('Topic').fill('other');
  await apply.waitFor({ state: 'detached' });
});

test('a preview is not applied after the offsets have changed', async (t) => {
  create('moved', 'orders');
  const page = await cluster.open(t, '/group?name=moved');
  await button(page, 'Reset offsets').click();
  await button(page, 'Preview').click();
  await page.getByText('skip 0 records and read 0 records again').waitFor();
  cluster.cli(['group', 'reset', 'moved', '--topic=orders', '--from=latest']);
  await button(page, 'Apply to 3 partitions').click();
  await page.getByText('skip 0 records and read 5,350 records again').waitFor();
  await check(page, 'group-reset-renewed');
  assert.deepEqual(offsets('moved'), [40, 5_010, 300]);

  // The browser's history can lead straight to the page of another group.
  await page.evaluate(() => {
    history.pushState(null, '', '/group?name=replay');
    dispatchEvent(new PopStateEvent('popstate'));
  });
  await page.getByRole('dialog').waitFor({ state: 'detached' });
});

test('a group with members shows them, and refuses a reset', async (t) => {
  create('shipping', 'orders');
  cluster.background(t, ['consume', 'orders', '--group=shipping']);
  const page = await cluster.open(t, '/group?name=shipping&tab=members');
  const member = page.getByRole('row', { name: /127\.0\.0\.1/ });
  await member.getByRole('cell', { name: /orders ?: 0-2/ }).waitFor();
  await check(page, 'group-members');
  await page.getByRole('link', { name: 'Charts' }).click();
  await check(page, 'group-charts');

  await eventually(() => assert.deepEqual(offsets('shipping'), [40, 5_010, 300]));
  await button(page, 'Reset offsets').click();
  await button(page, 'Preview').click();
  await button(page, 'Apply to 3 partitions').click();
  await page.getByRole('alert').filter({ hasText: 'has active members' }).waitFor();
});

test('a group is deleted after a confirmation', async (t) => {
  create(MARKUP, 'orders');
  const names = () => cluster.json(['group', 'list']).groups.map(({ group }) => group);
  const page = await cluster.open(t, `/group?name=${encodeURIComponent(MARKUP)}`);
  await button(page, 'Delete group').click();
  await page.getByRole('dialog').waitFor();
  await check(page, 'group-delete');
  assert.ok(names().includes(MARKUP));
  await button(page.getByRole('dialog'), 'Delete group').click();
  await page.getByRole('heading', { name: 'Consumer groups' }).waitFor();
  await eventually(() => assert.ok(!names().includes(MARKUP)));
});

/** Starts a share group at offset 0 of `orders/0`, with Kafka's AlterShareGroupOffsets. */
async function createShareGroup(t, group) {
  const text = (it) => [it.length + 1, ...Buffer.from(it)];
  const header = [0, 91, 0, 0, 0, 0, 0, 1, 0, 0, 0];
  // The partition, the offset, and the empty tags of the partition, the topic and the request.
  const request = [...header, ...text(group), 2, ...text('orders'), 2, ...Array(15).fill(0)];
  const socket = connect(cluster.port('kafka', 1), '127.0.0.1');
  t.after(() => socket.destroy());
  socket.write(Buffer.from([0, 0, 0, request.length, ...request]));
  await once(socket, 'data');
}

test('a share group links to its waiting and failed records', async (t) => {
  await createShareGroup(t, 'mail');
  const page = await cluster.open(t, '/group?name=mail');
  const failed = page.getByRole('region', { name: 'Failed records by topic' });
  await failed.getByRole('link', { name: /\.failed$/ }).waitFor();
  await failed.getByRole('cell', { name: '0', exact: true }).waitFor();
  await check(page, 'group-share');
  await page.getByRole('link', { name: /^kontiki\.share\.mail\.orders\.\d+\.0$/ }).click();
  await page.getByRole('heading', { name: /^Queue kontiki\.share\.mail/ }).waitFor();
});
