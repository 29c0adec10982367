// Sending with a schema, searching decoded messages, and hidden characters in users' text.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { check, eventually, useCluster } from './fixture.js';
import { prepareUnit } from './transactions.js';

const REVERSED = 'invoice\u202efdp.exe';
const SHOWN = 'invoice‹U+202E›fdp.exe';
const total = { type: 'bytes', logicalType: 'decimal', precision: 9, scale: 2 };
const ORDER = { type: 'record', name: 'Order', fields: [{ name: 'total', type: total }] };

const cluster = useCluster({ nodes: 1 }, async () => {
  const registry = `http://127.0.0.1:${cluster.port('registry')}`;
  const response = await fetch(`${registry}/subjects/orders-value/versions`, {
    method: 'POST',
    headers: { 'Content-Type': 'application/json' },
    body: JSON.stringify({ schema: JSON.stringify(ORDER) }),
  });
  assert.ok(response.ok, await response.text());
  cluster.cli(['topic', 'create', 'orders']);
  cluster.cli(['queue', 'create', 'jobs', '--set=schema_subject=orders-value']);
});

const button = (page, name) => page.getByRole('button', { name, exact: true });

for (const [path, action, label] of [
  ['/topic?name=orders', 'Send record', 'Value'],
  ['/queue?name=jobs&tab=messages', 'Send message', 'Body'],
]) {
  test(`${action} encodes JSON, which a search then finds`, async (t) => {
    const page = await cluster.open(t, path);
    const send = async (text) => {
      await page.getByLabel(label, { exact: true }).fill(`{"total": ${text}}`);
      await button(page, 'Send').click();
    };
    await button(page, action).click();
    await page.getByText('orders-value, version 1 (Avro)').waitFor();
    await send('19.999');
    await page.getByText('at most 2 digits after the point').waitFor();
    if (label === 'Value') await check(page, 'send-with-schema');
    await send('19.99');
    await button(page, 'Close').click();
    await button(page, action).click();
    await send('250');
    await button(page, 'Close').click();
    await page.getByText('{"total":19.99}').waitFor();
    await page.getByLabel('Contains text').fill('"TOTAL":250.00');
    await button(page, 'Apply').click();
    const previews = page.locator('.message-preview');
    await eventually(async () =>
      assert.deepEqual(await previews.allTextContents(), ['{"total":250.00}']),
    );
  });
}

test('hidden characters are shown in names, titles and the messages of the node', async (t) => {
  cluster.cli(['queue', 'create', REVERSED]);
  await prepareUnit(cluster, { key: REVERSED, queue: REVERSED, body: 'x' });
  const page = await cluster.open(t, '/transactions');
  await page.getByText(SHOWN).first().waitFor();
  await page.getByRole('link', { name: 'Queues' }).click();
  await page.getByRole('link', { name: SHOWN }).click();
  await button(page, 'Delete queue').click();
  await page.getByLabel('to confirm').fill(SHOWN);
  await page.locator('button.destructive:enabled').waitFor();
  await check(page, 'hidden-characters');
  await page.route('**/api/topics*', (route) =>
    route.fulfill({ status: 503, contentType: 'text/plain', body: REVERSED }),
  );
  await page.goto(cluster.url('/topics'));
  await page.getByRole('alert').getByText(SHOWN).waitFor();
});
