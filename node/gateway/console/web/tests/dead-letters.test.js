// Why do jobs fail? From the overview to the dead letters, and what to do with them.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { check, eventually, MARKUP, useCluster } from './fixture.js';

const button = (scope, name) => scope.getByRole('button', { name, exact: true });
const link = (scope, name) => scope.getByRole('link', { name, exact: true });
const available = (queue) => cluster.json(['queue', 'describe', queue]).available;
const expectAvailable = (queue, count) => eventually(() => assert.equal(available(queue), count));

function send(queue, count, body) {
  const lines = Array.from({ length: count }, (_, at) => JSON.stringify(body(at)));
  cluster.cli(['publish', '', `--key=${queue}`], lines.join('\n'));
}

function reject(queue, count, error) {
  const messages = cluster.json(['queue', 'receive', queue, `--count=${count}`]);
  assert.equal(messages.length, count);
  cluster.cli(['queue', 'reject', `--error=${error}`, queue, ...messages.map((it) => it.receipt)]);
}

const cluster = useCluster({ nodes: 1 }, async () => {
  cluster.cli(['queue', 'create', 'failed-jobs']);
  for (const [queue, ...settings] of [
    ['payments'],
    ['emails'],
    ['reports', '--set=time_to_live_ms=1'],
  ]) {
    cluster.cli(['queue', 'create', queue, '--set=dead_letter=failed-jobs', ...settings]);
  }
  send('payments', 12, (at) => ({ order: 7_100 + at, total: 25 * at, note: MARKUP }));
  reject('payments', 12, 'card processor timed out after 30 s');
  send('emails', 40, (at) => ({ to: `customer${at}@example.com`, template: 'receipt' }));
  reject('emails', 40, 'mailbox unavailable');
  send('reports', 1_050, (at) => ({ report: 'daily-sales', store: at }));
  await expectAvailable('failed-jobs', 1_102);
});

test('dead letters are grouped, read, filtered and redriven', async (t) => {
  const page = await cluster.open(t, '/');
  const dialog = page.getByRole('dialog');
  await link(page, 'failed-jobs').first().click();
  const reasons = page.getByRole('region', { name: 'Reasons' });
  await reasons.getByRole('row', { name: /Expired reports 1,050/ }).waitFor();
  await link(reasons.getByRole('row', { name: /Rejected payments 12/ }), 'Rejected').click();
  const rows = page.getByRole('region', { name: 'Stored messages' }).locator('tbody tr');
  await rows.nth(12).waitFor({ state: 'detached' });
  await rows.nth(11).waitFor();
  await check(page, 'dead-letters');

  await rows.first().getByRole('link').click();
  await dialog.getByText('card processor timed out').first().waitFor();
  assert.match(await dialog.getByRole('region', { name: 'Body' }).innerText(), /"order": 7100/);
  assert.match(
    await link(dialog, 'History of this message').getAttribute('href'),
    /^\/messages\?id=/,
  );
  await check(page, 'dead-letter');
  await button(dialog, 'Close').click();

  const filter = page.getByLabel('Filter (CEL)');
  await filter.fill(`${await filter.inputValue()} && body.total >= 100`);
  await filter.press('Enter');
  await rows.nth(8).waitFor({ state: 'detached' });
  await button(page, 'Redrive all matching').click();
  await button(dialog, 'Preview').click();
  await button(dialog, 'Redrive 8 messages').waitFor();
  await dialog.getByRole('row', { name: 'payments 8' }).waitFor();
  await check(page, 'redrive-preview');
  assert.equal(available('payments'), 0);
  await button(dialog, 'Redrive 8 messages').click();
  await page.getByText('Redrove 8 messages').waitFor();
  await reasons.getByRole('row', { name: /Rejected payments 4/ }).waitFor();
  await expectAvailable('payments', 8);
});

test('selected rows are redriven or deleted', async (t) => {
  const filter = encodeURIComponent('has(body.template)');
  const page = await cluster.open(t, `/queue?name=failed-jobs&filter=${filter}`);
  const dialog = page.getByRole('dialog');
  const before = available('failed-jobs');
  const row = (at) => page.getByRole('row', { name: `customer${at}@` });
  for (const at of [1, 3]) await row(at).getByRole('checkbox').check();
  await button(page, 'Delete 2 selected').click();
  await button(dialog, 'Delete 2 messages').click();
  await dialog.getByText('Deleted 2 of 2').waitFor();
  await button(dialog, 'Close').click();
  assert.equal(available('failed-jobs'), before - 2);

  await row(5).getByRole('checkbox').check();
  await button(page, 'Redrive 1 selected').click();
  await button(dialog, 'Preview').click();
  await button(dialog, 'Redrive 1 message').click();
  await expectAvailable('emails', 1);
  assert.match(cluster.json(['queue', 'peek', 'emails']).messages[0].body, /customer5@/);
});

test('deleting all that matches spares later arrivals', async (t) => {
  const page = await cluster.open(t, '/queue?name=failed-jobs');
  const dialog = page.getByRole('dialog');
  const before = available('failed-jobs');
  await link(page, 'Expired').click();
  await button(page, 'Delete all matching').click();
  await button(dialog, 'Delete 1,050 messages').waitFor();
  await check(page, 'dead-letters-delete');
  send('reports', 1, () => ({ report: 'late' }));
  await expectAvailable('failed-jobs', before + 1);
  await button(dialog, 'Delete 1,050 messages').click();
  await dialog.getByText('Deleted 1,050 of 1,050').waitFor();
  await button(dialog, 'Close').click();
  await page.getByRole('row', { name: /"late"/ }).waitFor();
  assert.equal(available('failed-jobs'), before + 1 - 1_050);
});

test('a slow redrive to another queue survives a reload and is cancelled', async (t) => {
  cluster.cli(['queue', 'create', 'imports']);
  cluster.cli(['queue', 'create', 'quarantine']);
  send('imports', 300, (row) => ({ row }));
  const page = await cluster.open(t, '/queue?name=imports&tab=messages');
  const dialog = page.getByRole('dialog');
  await button(page, 'Redrive all').click();
  await dialog.getByLabel('Target queue').fill('quarantine');
  await dialog.getByLabel('Messages per second').fill('1');
  await button(dialog, 'Preview').click();
  await button(dialog, 'Redrive 300 messages').click();
  await dialog.waitFor({ state: 'detached' });
  await page.reload();
  await page.getByRole('progressbar', { name: 'Redrive' }).waitFor();
  await check(page, 'redrive-running');
  await button(page, 'Cancel redrive').click();
  await page.getByRole('region', { name: 'Current redrive' }).getByText('cancelled').waitFor();
  const [{ status, moved }] = cluster.json(['queue', 'redrives', 'imports']);
  assert.equal(status, 'cancelled');
  await expectAvailable('quarantine', moved);
  assert.equal(available('imports'), 300 - moved);
});

test('a redrive spares later arrivals, and tells if its messages have not arrived', async (t) => {
  cluster.cli(['queue', 'create', 'exports']);
  cluster.cli(['queue', 'create', 'archive', '--set=length_max=1']);
  send('archive', 1, () => 'old');
  send('exports', 2, (row) => ({ row }));
  const page = await cluster.open(t, '/queue?name=exports&tab=messages');
  const dialog = page.getByRole('dialog');
  await button(page, 'Redrive all').click();
  await dialog.getByLabel('Target queue').fill('archive');
  await button(dialog, 'Preview').click();
  await button(dialog, 'Redrive 2 messages').waitFor();
  cluster.cli(['queue', 'receive', 'exports']);
  send('exports', 1, () => ({ row: 'late' }));
  await button(dialog, 'Redrive 2 messages').click();
  const card = page.getByRole('region', { name: 'Current redrive' });
  await card.getByText('waiting for room in queue "archive"').waitFor();
  assert.equal(available('exports'), 1);
  await check(page, 'redrive-blocked');
  cluster.cli(['queue', 'alter', 'archive', '--set=length_max=10']);
  await card.getByText('1 of the selected messages could not be moved').waitFor();
  await card.getByText('failed', { exact: true }).waitFor();
  assert.equal(available('archive'), 2);
});

test('a selection does not apply to a new queue of the same name', async (t) => {
  const fill = (body) => {
    cluster.cli(['queue', 'create', 'drafts']);
    send('drafts', 1, () => body);
  };
  fill('first');
  cluster.cli(['queue', 'create', 'reviews']);
  const page = await cluster.open(t, '/queue?name=drafts&tab=messages');
  const dialog = page.getByRole('dialog');
  await page.getByRole('checkbox').check();
  await button(page, 'Redrive 1 selected').click();
  await dialog.getByLabel('Target queue').fill('reviews');
  // The page must not see the queue while it is missing, as in a hidden tab.
  const poll = /\/api\/queue\?/;
  await page.route(poll, (route) => route.abort());
  cluster.cli(['queue', 'delete', 'drafts']);
  fill('second');
  await button(dialog, 'Preview').click();
  await eventually(() => {
    const [{ status, moved }] = cluster.json(['queue', 'redrives', 'drafts']);
    assert.deepEqual([status, moved], ['completed', 0]);
  });
  await page.unroute(poll);
  await dialog.waitFor({ state: 'detached' });
  await page.getByRole('row', { name: /"second"/ }).waitFor();
});
