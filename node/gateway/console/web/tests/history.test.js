// What happened last night? The history is recorded while no page is open.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { check, eventually, MARKUP, useCluster } from './fixture.js';

const cluster = useCluster({ nodes: 1 });

const lines = (count) => Array.from({ length: count }, (_, at) => `order ${at}\n`).join('');

/** Returns the latest value and the peak in a chart's legend. */
async function legend(page, chart, line) {
  const row = page.getByRole('table', { name: chart }).getByRole('row', { name: line });
  return (await row.getByRole('cell').allTextContents()).slice(0, 2);
}

/** Waits until the node has recorded a value, without opening a page. */
function recorded(metric, value) {
  return eventually(async () => {
    const { series } = await (await fetch(cluster.url('/api/history/series?kind=cluster'))).json();
    assert.equal(series[metric].at(-1), value);
  });
}

test('a new cluster shows its first points', async (t) => {
  await recorded('available', 0);
  const page = await cluster.open(t, '/history');
  await page.getByText('No queue had available messages').waitFor();
  await page.getByRole('table', { name: 'Queue depth' }).waitFor();
  assert.deepEqual(await legend(page, 'Queue depth', 'Available'), ['0', '0']);
  await check(page, 'history-empty');
});

test('a backlog that is gone is found by its peak', async (t) => {
  for (const [queue, count] of [
    ['invoices', 120],
    ['emails', 30],
  ]) {
    cluster.cli(['queue', 'create', queue]);
    cluster.cli(['publish', '', `--key=${queue}`], lines(count));
  }
  cluster.cli(['topic', 'create', 'orders', '--partitions=1']);
  cluster.cli(['produce', 'orders'], lines(10));
  cluster.cli(['consume', 'orders', `--group=${MARKUP}`, '--from=earliest', '--count=10']);
  cluster.cli(['produce', 'orders'], lines(500));
  await recorded('available', 150);
  await recorded('group_lag', 500);
  cluster.cli(['queue', 'purge', 'invoices']);
  cluster.cli(['queue', 'delete', 'emails']);
  await recorded('available', 0);

  const page = await cluster.open(t, '/history');
  await page.getByRole('table', { name: 'Queue depth' }).waitFor();
  assert.deepEqual(await legend(page, 'Queue depth', 'Available'), ['0', '150']);
  assert.deepEqual(await legend(page, 'Lag in records', 'Group'), ['500', '500']);
  assert.match((await legend(page, 'Messages per second', 'Sent'))[1], /[1-9]/);
  assert.match((await legend(page, 'Records per second', 'Produced'))[1], /[1-9]/);
  const groups = page.getByRole('region', { name: 'Groups furthest behind' });
  await groups.getByRole('link', { name: MARKUP }).waitFor();
  await check(page, 'history');

  await page.getByRole('link', { name: '24 h' }).click();
  await page.getByText('highest sample in 3 min').waitFor();
  await page.getByRole('columnheader', { name: 'Last 3 min' }).first().waitFor();
  assert.equal(new URL(page.url()).search, '?range=24h');
  const queues = page.getByRole('region', { name: 'Deepest queues' });
  await queues.getByRole('row', { name: /emails.*deleted.* 30 / }).waitFor();
  await queues.getByRole('row', { name: /invoices 120 \d{4}-\d\d-\d\d/ }).waitFor();
  await check(page, 'history-day');

  await queues.getByRole('link', { name: 'invoices' }).click();
  await page.getByRole('heading', { level: 1, name: 'invoices' }).waitFor();
  await eventually(async () => {
    assert.equal((await legend(page, 'Queue depth', 'Available'))[1], '120');
  });
});

test("a group's peak links to its chart, which says when samples are far apart", async (t) => {
  const page = await cluster.open(t, '/history?range=1h');
  // Only thousands of objects make the node sample so rarely.
  await page.route(/series\?kind=group/, async (route) => {
    const json = await (await route.fetch()).json();
    await route.fulfill({ json: { ...json, interval_ms: 300_000 } });
  });
  await page.getByRole('link', { name: MARKUP }).click();
  await page.getByText('Samples are 5 min apart').waitFor();
  assert.deepEqual(await legend(page, 'Lag in records', 'Group'), ['500', '500']);
});
