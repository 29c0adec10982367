// Pages offer changes and message contents only if the user's rights and the console's mode allow.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { check, PASSWORD, useCluster } from './fixture.js';

function createObjects(cluster) {
  cluster.cli(['queue', 'create', 'jobs']);
  cluster.cli(['queue', 'send', 'jobs', 'confidential']);
  cluster.cli(['topic', 'create', 'orders']);
  cluster.cli(['produce', 'orders'], 'confidential\n');
  cluster.cli(['exchange', 'create', 'events', '--kind=topic']);
}

/** Asserts that the buttons in the heading of each object's page exist, and are disabled. */
async function assertNoActions(cluster, page) {
  for (const path of ['/queue?name=jobs', '/topic?name=orders', '/exchange?name=events']) {
    await page.goto(cluster.url(path));
    await page.getByText('Served by node').waitFor();
    await page
      .getByRole('button', { name: /^Delete/ })
      .first()
      .waitFor();
    assert.deepEqual(await page.locator('.heading button:enabled').allTextContents(), [], path);
  }
}

describe('a user with the role reader', () => {
  const cluster = useCluster({ nodes: 1, hasLogins: true }, createObjects);

  test('reads messages, but is offered no changes', async (t) => {
    cluster.cli(['user', 'create', 'ann', '--role=reader', '--new-password-file=-'], PASSWORD);
    const page = await cluster.open(t, '/queue?name=jobs&tab=messages', { user: 'ann' });
    await page.getByText('confidential').waitFor();
    await check(page, 'reader');
    await assertNoActions(cluster, page);
  });
});

describe('the mode "status"', () => {
  const cluster = useCluster({ nodes: 1, settings: ['console.mode=status'] }, createObjects);

  test('names the setting instead of showing messages, and offers no changes', async (t) => {
    const page = await cluster.open(t, '/queue?name=jobs&tab=messages');
    await page.getByRole('main').getByText('set console.mode').waitFor();
    assert.equal(await page.getByText('confidential').count(), 0);
    await check(page, 'status-mode');
    await assertNoActions(cluster, page);
  });
});
