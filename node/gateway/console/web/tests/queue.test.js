// What is in this queue? Create it, send, browse, follow, edit, purge and delete.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { check, MARKUP, useCluster } from './fixture.js';

const cluster = useCluster({ nodes: 1 });

const button = (scope, name) => scope.getByRole('button', { name, exact: true });
const link = (scope, name) => scope.getByRole('link', { name, exact: true });
const describe = (queue) => cluster.json(['queue', 'describe', queue]);

async function expectRows(page, label, count) {
  const rows = page.getByRole('region', { name: label }).locator('tbody tr');
  await rows.nth(count - 1).waitFor();
  await rows.nth(count).waitFor({ state: 'detached' });
  return rows;
}

test('a queue is created, filled, edited, purged and deleted', async (t) => {
  const name = `invoices ${MARKUP}`;
  const page = await cluster.open(t, '/queues');
  const dialog = page.getByRole('dialog');
  await page.getByText('No queues yet').waitFor();
  await check(page, 'queues-empty');
  await button(page, 'Create queue').click();
  await dialog.getByLabel('Name', { exact: true }).fill(name);
  await dialog.getByLabel('dead_letter', { exact: true }).fill('invoices-failed');
  await dialog.getByText('delivered again. Default: 30 s.').waitFor();
  assert.equal(await dialog.getByLabel('fair_groups').isVisible(), false);
  await check(page, 'queue-create');
  await dialog.getByText('More settings').click();
  await dialog.getByLabel('fair_groups').selectOption('true');
  await dialog.getByLabel('Other settings').fill('priority_max=5\nlabel.team=billing');
  await button(dialog, 'Create').click();
  await page.getByText('"invoices-failed" does not exist').waitFor();

  await button(page, 'Send message').click();
  await dialog.getByLabel('Body').fill(MARKUP);
  await dialog.getByLabel('Delay in seconds').fill('3600');
  await dialog.getByLabel('Priority').fill('3');
  await dialog.getByLabel('Group').fill('acme');
  await check(page, 'queue-send');
  await button(dialog, 'Send').click();
  await dialog.getByText('Sent message').waitFor();
  await button(dialog, 'Close').click();
  const [{ body, priority, group, standing }] = cluster.json(['queue', 'peek', name]).messages;
  assert.deepEqual([body, priority, group, standing], [MARKUP, 3, 'acme', 'scheduled']);

  await link(page, 'Settings').click();
  await button(page, 'Edit settings').click();
  await dialog.getByLabel('lease_ms', { exact: true }).fill('45s');
  assert.equal(await dialog.getByLabel('label.team').inputValue(), 'billing');
  await check(page, 'queue-edit');
  await button(dialog, 'Save').click();
  await page.getByRole('row', { name: /lease_ms.*45000/ }).waitFor();
  const { lease_ms, fair_groups } = describe(name).settings;
  assert.deepEqual([lease_ms, fair_groups], ['45000', 'true']);
  await check(page, 'queue-settings');

  await button(page, 'Purge').click();
  await dialog.getByText('now 1 message').waitFor();
  await button(dialog, 'Purge').click();
  await dialog.getByText('Purged 1 message').waitFor();
  await button(dialog, 'Close').click();
  assert.equal(describe(name).scheduled, 0);

  await button(page, 'Delete queue').click();
  assert.ok(await button(dialog, 'Delete queue').isDisabled());
  await dialog.getByRole('textbox').fill(name);
  await check(page, 'queue-delete');
  await button(dialog, 'Delete queue').click();
  await page.waitForURL('**/queues');
  assert.deepEqual(cluster.json(['queue', 'list']), []);
});

test('messages are browsed and followed without being delivered', async (t) => {
  cluster.cli(['queue', 'create', 'thumbnails-failed']);
  cluster.cli(['queue', 'create', 'thumbnails', '--set=dead_letter=thumbnails-failed']);
  cluster.cli(['exchange', 'create', 'uploads']);
  cluster.cli(['bind', 'uploads', 'thumbnails', '--key=photo']);
  const jobs = Array.from({ length: 60 }, (_, photo) => JSON.stringify({ photo, width: 320 }));
  cluster.cli(['publish', 'uploads', '--key=photo'], jobs.join('\n'));
  const large = MARKUP.repeat(5_000);
  cluster.cli(['queue', 'send', 'thumbnails', '--key=poster'], large);

  const page = await cluster.open(t, '/queues');
  await page.getByRole('row', { name: /thumbnails.*no consumer/ }).waitFor();
  await check(page, 'queues');
  await link(page, 'thumbnails').click();
  await page.getByText('No consumer is receiving').waitFor();
  await link(page, 'uploads').waitFor();
  await link(page, 'thumbnails-failed').waitFor();
  await check(page, 'queue');

  await link(page.getByRole('navigation', { name: 'Sections' }), 'Messages').click();
  await expectRows(page, 'Stored messages', 50);
  await button(page, 'Continue').click();
  await expectRows(page, 'Stored messages', 61);
  const find = async (label, value, count) => {
    await page.getByLabel(label, { exact: true }).fill(value);
    await button(page, 'Apply').click();
    return expectRows(page, 'Stored messages', count);
  };
  await find('From offset', '50', 11);
  await find('Filter (CEL)', 'body.photo < 55', 5);
  await check(page, 'queue-messages');
  await page.getByLabel('From time').fill('2200-01-01T00:00');
  await button(page, 'Apply').click();
  await page.getByText('No message matches').waitFor();
  await link(page, 'Clear').click();
  await expectRows(page, 'Stored messages', 50);
  const rows = await find('Key', 'poster', 1);

  await rows.getByRole('link').click();
  await page.reload();
  await page.getByText('Only the beginning is shown').waitFor();
  const [download] = await Promise.all([
    page.waitForEvent('download'),
    link(page, 'Download').click(),
  ]);
  assert.equal(readFileSync(await download.path(), 'utf8'), large);
  await page.keyboard.press('Escape');

  await link(page, 'Clear').click();
  await button(page, 'Follow live').click();
  await page.getByText('Waiting for new messages').waitFor();
  cluster.cli(['queue', 'send', 'thumbnails', 'resize photo 61']);
  assert.match(await (await expectRows(page, 'New messages', 1)).innerText(), /resize photo 61/);
  await check(page, 'queue-follow');
  const { available, delivered_total } = describe('thumbnails');
  assert.deepEqual([available, delivered_total], [62, 0]);
});
