// The console under a path of nginx, with two nodes and single sign-on.

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { check, eventually, useCluster } from './fixture.js';
import { startProvider } from './provider.js';
import { reserveProxy, startProxy } from './proxy.js';

const directory = mkdtempSync(join(tmpdir(), 'kontiki-login-'));
process.on('exit', () => rmSync(directory, { recursive: true }));
const home = await reserveProxy(directory);
const { issuer, settings, server } = await startProvider(directory, home);
const audit = join(directory, 'audit');
settings.push(`access.audit_file=${audit}`);

const cluster = useCluster({ nodes: 2, hasLogins: true, settings }, async () => {
  cluster.cli(['queue', 'create', 'jobs']);
  await startProxy(directory, cluster);
});

const sites = [home, issuer];
const link = (page, name) => page.getByRole('link', { name, exact: true });
const button = (page, name) => page.getByRole('button', { name, exact: true });
const signOn = (page) => link(page, 'Log in with single sign-on');
const isToken = ({ name }) => name.includes('-Token');

/** Removes and returns the token's cookies. The browser removes them when the token expires. */
async function expireToken(context) {
  const tokens = (await context.cookies()).filter(isToken);
  await context.addCookies(tokens.map((it) => ({ ...it, expires: 1 })));
  return tokens;
}

test('a user logs in, works beyond the life of a token, and logs out', async (t) => {
  const page = await cluster.open(t, '/queues?search=jo', { user: '', sites });
  const context = page.context();
  await signOn(page).waitFor();
  await check(page, 'login');
  await signOn(page).click();
  await link(page, 'Ann').click();
  await page.getByText('Logged in as ann').waitFor();
  assert.equal(page.url(), `${home}/queues?search=jo`);
  assert.equal(await page.evaluate(() => document.cookie), '');

  await link(page, 'jobs').click();
  await link(page, 'Messages').click();
  await page.reload();
  await button(page, 'Send message').click();
  await page.getByLabel('Body').fill('hello');
  const tokens = await expireToken(context);
  assert.ok(tokens.length === 2 && tokens.every((it) => it.secure && it.expires > 0));
  await button(page, 'Send').click();
  await button(page, 'Close').click();
  const [{ message_id }, ...others] = cluster.json(['queue', 'peek', 'jobs']).messages;
  assert.deepEqual(others, []);
  const isNew = (cookie) => isToken(cookie) && tokens.every((it) => it.value !== cookie.value);
  assert.ok((await context.cookies()).some(isNew));
  await check(page, 'logged-in');
  await link(page, message_id).click();
  const [download] = await Promise.all([
    page.waitForEvent('download'),
    link(page, 'Download').click(),
  ]);
  assert.equal(readFileSync(await download.path(), 'utf8'), 'hello');
  const urls = await page.locator('a').evaluateAll((all) => all.map((it) => it.href));
  assert.deepEqual(
    urls.filter((it) => !it.startsWith(`${home}/`)),
    [],
  );
  await button(page, 'Close').click();

  const renewal = (await context.cookies()).filter(({ name }) => name.includes('-Refresh'));
  await button(page, 'Log out').click();
  await button(page, 'End').click();
  await signOn(page).waitFor();
  assert.deepEqual(await context.cookies(`${home}/auth/login`), []);
  await context.addCookies(renewal);
  await page.reload();
  await signOn(page).click();
  await link(page, 'Deny').click();
  await page.getByText('refused the login: "access_denied"').waitFor();
  await eventually(() => {
    const lines = readFileSync(audit, 'utf8')
      .split('\n')
      .filter((it) => it.includes('"ann"'));
    assert.deepEqual(
      lines.map((it) => it.match(/"(login|send|logout)"/)?.[1]),
      ['login', 'send', 'logout'],
    );
  });
});

test('an administrator can use a password while the provider is down', async (t) => {
  const page = await cluster.open(t, '/', { sites });
  await signOn(page).click();
  await link(page, 'Ann').click();
  await page.getByText('Logged in as ann').waitFor();
  server.close();
  await expireToken(page.context());
  await page.getByRole('alert').getByText('provider cannot be reached').waitFor();
  await link(page, 'Use a password').click();
  await page.getByText('Logged in as root').waitFor();
  assert.equal(page.url(), `${home}/`);
});
