// Pages offer changes and message contents only if the user's rights and the console's mode allow.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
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

const PAGES = `/ /history /queues /queue?name=jobs /topics /topic?name=orders /groups
  /group?name=billing /subscriptions /exchanges /exchange?name=events /messages?id=order-17 /events
  /schemas /schema?name=orders-value /transactions /connections /access /shards`.split(/\s+/);

/** Opens every page and tab, and returns the bodies of the API's responses. */
async function visitAll(cluster, page) {
  const bodies = [];
  page.on('response', (response) => {
    // A body is lost if the page is left first.
    if (response.url().includes('/api/')) bodies.push(response.text().catch(() => ''));
  });
  const loaded = () => page.locator('.loading').first().waitFor({ state: 'detached' });
  for (const path of PAGES) {
    await page.goto(cluster.url(path));
    await page.getByText('Served by node').waitFor();
    await loaded();
    for (const tab of await page.locator('.tabs a').all()) {
      await tab.click();
      await tab.and(page.locator('[aria-current]')).waitFor();
      await loaded();
    }
  }
  return (await Promise.all(bodies)).join('\n');
}

/** Returns the denials in the audit log, which is part of the node's log. */
function denials(cluster) {
  const log = readFileSync(join(cluster.directory, 'data/node-1.log'), 'utf8');
  const entries = log.split('\n').filter((line) => line.includes('kontiki_audit'));
  assert.notDeepEqual(entries, []);
  return entries.filter((line) => line.includes('"ann"') && line.includes('denied'));
}

describe('a user who may only describe some objects', () => {
  const cluster = useCluster({ nodes: 1, hasLogins: true }, (cluster) => {
    createObjects(cluster);
    for (const command of [
      'queue create hidden-jobs --set=dead_letter=jobs',
      'queue send hidden-jobs confidential',
      'topic create hidden-orders',
      'exchange create hidden-events --kind=topic',
      'bind events hidden-jobs',
      'bind hidden-events jobs',
      'subscription create hidden-copy orders',
      'group reset billing --topic=orders --from=earliest',
      'group reset billing --topic=hidden-orders --from=earliest',
      'group reset hidden-group --topic=orders --from=earliest',
      'event append confidential-17 --type=confidential',
      'schema register orders-value - --format=json',
      'schema register hidden-value - --format=json',
      'rule allow ann describe any *',
      'rule deny ann all any hidden*',
    ]) {
      cluster.cli(command.split(' '), '{}');
    }
    cluster.cli(['user', 'create', 'ann', '--new-password-file=-'], PASSWORD);
  });

  test('receives no contents and no other names, and causes no denials', async (t) => {
    const bodies = await visitAll(cluster, await cluster.open(t, '/', { user: 'ann' }));
    assert.match(bodies, /billing/);
    assert.equal(bodies.match(/.{0,80}(confidential|hidden-).{0,80}/g), null);
    assert.deepEqual(denials(cluster), []);
  });
});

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
    const refused = [];
    page.on('response', (response) => response.status() === 403 && refused.push(response.url()));
    assert.doesNotMatch(await visitAll(cluster, page), /confidential/);
    assert.deepEqual(refused, []);
    await assertNoActions(cluster, page);
  });
});
