// Owners, the last backup, a restore with its grace period, a standby and a fenced primary.

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { check, eventually, MARKUP, useCluster } from './fixture.js';

const cluster = useCluster({ nodes: 1, settings: ['cluster.backup_age_ms_max=86400000'] });

const fact = (page, label) => page.locator(`dt:text-is("${label}") + dd`);
const notice = (page) => page.getByRole('region', { name: 'Cluster role' });
const badge = (page, text) => page.locator('.health').getByText(text, { exact: true });

const DEFINITIONS = `owner = "shop"
topic = [{ name = "orders" }]
queue = [{ name = "jobs" }]
exchange = [{ name = "events", kind = "topic" }]
binding = [{ exchange = "events", queue = "jobs", key = "order.*" }]
subscription = [{ name = "audit", pattern = "orders" }]
subject = [{ name = "note", compatibility = "NONE" }]
schema = [{ subject = "note", version = 1, format = "json", text = "{}" }]
`;

test('objects show the owner of their file', async (t) => {
  cluster.cli(['apply', '-'], DEFINITIONS);
  const page = await cluster.open(t, '/queue?name=jobs');
  await page.getByText('Owner: shop.').waitFor();
  await check(page, 'owner-queue');
  for (const path of ['/topic?name=orders', '/exchange?name=events']) {
    await page.goto(cluster.url(path));
    await page.getByText('Owner: shop.').waitFor();
  }
  for (const path of ['/exchange?name=events', '/subscriptions', '/schema?name=note']) {
    await page.goto(cluster.url(path));
    await page.getByRole('cell', { name: 'shop' }).waitFor();
  }
  await fact(page, 'Owner of the settings').getByText('shop').waitFor();
});

test('a missing backup is overdue, and the last one is shown with its age', async (t) => {
  const page = await cluster.open(t, '/');
  await page.getByText('Backups are scheduled, but none is recorded.').waitFor();
  assert.equal(await page.getByText('Nothing needs attention').count(), 0);
  cluster.cli(['backup', 'create', join(cluster.directory, 'first')]);
  await fact(page, 'Last backup')
    .getByText(/ ago, at \d{4}-/)
    .waitFor();
  await page.getByText('Nothing needs attention').waitFor();
});

test('a restored cluster shows its grace period and counts held messages', async (t) => {
  const backups = join(cluster.directory, 'backups');
  cluster.cli(['queue', 'create', 'invoices', '--set=retention_ms=4s']);
  // The backup must be complete before the messages expire.
  await eventually(() => {
    cluster.cli(['queue', 'purge', 'invoices', '--yes']);
    cluster.cli(['queue', 'send', 'invoices', '--input=lines'], `${MARKUP}\n`.repeat(20));
    cluster.cli(['backup', 'create', backups]);
    assert.equal(cluster.json(['queue', 'describe', 'invoices']).available, 20);
  });
  const restored = await cluster.another(t);
  restored.cli(['backup', 'restore', backups]);

  const page = await restored.open(t, '/');
  await fact(page, 'Held').getByText('20', { exact: true }).waitFor();
  await page.getByText('until the period ends in 23 h').waitFor();
  await page.reload();
  await page.getByRole('row', { name: 'invoices queue 20 messages' }).waitFor();
  await check(page, 'grace-overview');
  await page.goto(restored.url('/queues'));
  await page.getByRole('columnheader', { name: 'Held' }).waitFor();
  await check(page, 'grace-queues');
  await page.goto(restored.url('/queue?name=invoices&tab=messages'));
  await fact(page, 'Held').getByText('20', { exact: true }).waitFor();
  await page.getByRole('cell', { name: 'held', exact: true }).nth(19).waitFor();
  await page.getByText('Grace period.').waitFor();
  const dialog = page.getByRole('dialog');
  for (const name of ['Delete all', 'Delete queue']) {
    await page.getByRole('button', { name }).click();
    await dialog.getByText('20 held messages').waitFor();
    await page.keyboard.press('Escape');
    await dialog.waitFor({ state: 'detached' });
  }
  await page.getByRole('button', { name: 'Purge' }).click();
  await dialog.getByText('20 held messages').waitFor();
  await check(page, 'grace-purge');
  await dialog.getByRole('button', { name: 'Purge' }).click();
  await page.getByText('Purged 20 messages.').waitFor();
});

test('a standby shows the age of its data, and a switch fences the primary', async (t) => {
  const standby = await cluster.another(t);
  standby.cli(['key', 'generate', join(standby.directory, 'key')]);
  const file = join(standby.directory, 'links.toml');
  writeFileSync(
    file,
    `listen = "127.0.0.1:0"
    [standby.north]
    store = "store"
    key_file = "key"
    primary.bootstrap = ["127.0.0.1:${cluster.port('grpc')}"]
    cluster.bootstrap = ["127.0.0.1:${standby.port('grpc')}"]`,
  );
  const link = standby.background(t, ['link', 'run', file]);
  const page = await standby.open(t, '/');
  await notice(page)
    .getByText(/Its data is \d+ s old/)
    .waitFor();
  await badge(page, 'Standby').waitFor();
  await page.getByRole('heading', { name: 'Activity' }).waitFor({ state: 'detached' });
  assert.equal(await page.getByRole('heading', { name: 'Cluster problems' }).count(), 0);
  await check(page, 'standby');
  await page.getByRole('link', { name: 'Topics' }).click();
  await page.getByText('available once the cluster serves clients').waitFor();

  link.kill();
  standby.cli(['link', 'promote', file, '--planned']);
  await page.getByRole('link', { name: 'orders' }).waitFor();
  await page.getByRole('link', { name: 'Overview' }).click();
  await fact(page, 'Former primary').waitFor();
  const old = await cluster.open(t, '/');
  await badge(old, 'Fenced primary').waitFor();
  await notice(old).getByText('Fenced primary').waitFor();
  await fact(old, 'Last backup').waitFor();
  await check(old, 'fenced');
});
