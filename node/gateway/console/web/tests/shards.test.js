// The shards page shows the autopilot's mode, and explains each replica move.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { check, MARKUP, useCluster } from './fixture.js';

const cluster = useCluster({ nodes: 1 });

test('the commands on the page pause and enable the autopilot', async (t) => {
  const page = await cluster.open(t, '/shards');
  await page.getByText('No replicas are moving.').waitFor();
  for (const [action, mode] of [
    ['To pause', /^off: /],
    ['To enable', /^balance: /],
  ]) {
    const command = await page.locator(`dt:text-is("${action}") + dd code`).innerText();
    cluster.cli(command.split(' ').slice(1));
    await page.getByText(mode).waitFor();
  }
});

// Real moves of small shards end before a page can show them.
test('each move has its nodes, its reason, and its progress or its obstacle', async (t) => {
  const page = await cluster.open(t, '/shards');
  await page.getByText('0 (catalog)').waitFor();
  const json = await (await page.request.get(cluster.url('/api/shards'))).json();
  const running = { from: [1], to: [4], reason: 'node_down', is_started: true, copies: [] };
  const waiting = { ...running, to: [], is_started: false };
  const moves = [
    { ...running, copies: [{ node: 4, sent_bytes: 1_024, remaining_bytes: 3_072 }] },
    { ...running, copies: [{ node: 4, sent_bytes: 1_024, remaining_bytes: null }] },
    running,
    { ...waiting, is_blocked: true, waits_for: MARKUP },
    { ...waiting, waits_for: 'node 1 to return' },
  ].map((move, shard) => ({ ...move, shard }));
  json.autopilot = { mode: 'repair', pinned: 1, moves, moves_total: 30 };
  Object.assign(json.rows[0], { is_pinned: true, size_bytes: 5 << 20 });
  await page.route('**/api/shards*', (route) => route.fulfill({ json }));

  await page.getByText('lists 25 more').waitFor();
  const rows = await page.getByLabel('Replica moves').locator('tbody tr').allInnerTexts();
  assert.deepEqual(
    rows.map((row) => row.replace(/\s+/g, ' ').trim()),
    [
      'Shard 0 running node 1 node 4 node down 1 KiB of 4 KiB copied to node 4',
      'Shard 1 running node 1 node 4 node down 1 KiB copied to node 4',
      'Shard 2 running node 1 node 4 node down Catching up from the log',
      `Shard 3 blocked node 1 – node down Waits for ${MARKUP}`,
      'Shard 4 waiting node 1 – node down Waits for node 1 to return',
    ],
  );
  await page.getByRole('row', { name: /catalog.*pinned.*5 MiB/ }).waitFor();
  await check(page, 'shards-moves');
});
