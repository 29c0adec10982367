// Where is my message?

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { check, eventually, MARKUP, useCluster } from './fixture.js';

const cluster = useCluster({ nodes: 1 });

async function find(page, id, topic = '') {
  await page.getByLabel('Id', { exact: true }).fill(id);
  await page.getByLabel('Topic or store').fill(topic);
  await page.getByRole('button', { name: 'Find' }).click();
}

const state = (page) => page.getByRole('list', { name: 'Current state' });

test('a message is followed through dead-lettering and a redrive', async (t) => {
  const tracked = '--set=track_ms=7d';
  cluster.cli(['queue', 'create', 'invoices-dlq', tracked]);
  cluster.cli(['queue', 'create', 'invoices', tracked, '--set=dead_letter=invoices-dlq']);
  const send = ['queue', 'send', 'invoices', 'bill', '--header=message-id=invoice-4711'];
  const { message_id } = cluster.json(send);
  const [{ receipt }] = cluster.json(['queue', 'receive', 'invoices', '--consumer=billing-1']);
  const reasons = ['--error-class=http.500', `--error=tax service failed ${MARKUP}`];
  cluster.cli(['queue', 'reject', 'invoices', ...reasons, '--', receipt]);
  const states = () => cluster.json(['where', 'invoice-4711']).messages.map((it) => it.state);
  await eventually(() => assert.deepEqual(states(), ['removed', 'available']));

  const page = await cluster.open(t, '/');
  await page.getByRole('banner').getByRole('link', { name: 'Find a message' }).click();
  await page.getByRole('heading', { name: 'Ids that you can search for' }).waitFor();
  await check(page, 'messages-empty');
  await find(page, 'invoice-4711');
  await state(page).getByText('Waiting for a consumer in queue invoices-dlq').waitFor();
  assert.equal(new URL(page.url()).search, '?id=invoice-4711');

  cluster.cli(['queue', 'redrive', 'invoices-dlq']);
  await eventually(() => assert.deepEqual(states(), ['removed', 'removed', 'available']));
  cluster.cli(['queue', 'receive', 'invoices', '--consumer=billing-2', '--ack']);
  await page.getByRole('button', { name: 'Find' }).click();
  await state(page).getByText('Acknowledged in queue invoices').waitFor();
  assert.equal(await state(page).getByRole('listitem').count(), 1);
  const timeline = page.getByRole('list', { name: 'Timeline' });
  const steps = [
    ['Stored', 'Delivered', 'Rejected', 'Dead-lettered'],
    ['Stored', 'Redriven'],
    ['Stored', 'Delivered', 'Acknowledged'],
  ].flat();
  assert.deepEqual(await timeline.getByRole('strong').allTextContents(), steps);
  const text = await timeline.textContent();
  for (const part of ['billing-1', 'billing-2', 'http.500', MARKUP, '+0 ms']) {
    assert.ok(text.includes(part), part);
  }
  await check(page, 'messages-timeline');

  await timeline.getByRole('link', { name: message_id, exact: true }).click();
  const field = page.getByLabel('Id', { exact: true });
  await eventually(async () => assert.equal(await field.inputValue(), message_id));
  await state(page).getByText('Acknowledged in queue invoices').waitFor();
  await timeline.getByRole('link', { name: 'invoices-dlq' }).first().click();
  await page.waitForURL(/\/queue\?name=invoices-dlq$/);
});

test('an untracked queue shows the state, and how to track it', async (t) => {
  cluster.cli(['queue', 'create', 'emails']);
  const send = ['queue', 'send', 'emails', 'welcome', '--header=message-id=mail-1'];
  const page = await cluster.open(t, `/messages?id=${cluster.json(send).message_id}`);
  await state(page).getByText('Waiting for a consumer in queue emails').waitFor();
  await page.getByText('No history was recorded').waitFor();
  await check(page, 'messages-untracked');

  await find(page, 'mail-1');
  await page.getByRole('heading', { name: 'Not found' }).waitFor();
  await page.getByText('"emails" is not tracked').waitFor();
  await check(page, 'messages-not-found');
  const { available, delivered_total } = cluster.json(['queue', 'describe', 'emails']);
  assert.deepEqual([available, delivered_total], [1, 0]);
});

test('a record is found by its header', async (t) => {
  cluster.cli(['topic', 'create', 'shipments']);
  cluster.cli(['produce', 'shipments', '--partition=0', '--header=message-id=parcel-7'], 'box\n');
  const page = await cluster.open(t, '/messages');
  await find(page, 'parcel-7', 'shipments');
  await page.getByRole('heading', { name: 'Record shipments/0/0' }).waitFor();
  await check(page, 'messages-record');
});
