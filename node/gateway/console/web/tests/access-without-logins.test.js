// The access and connections pages of a cluster without logins.

import { test } from 'node:test';
import { check, useCluster } from './fixture.js';

const cluster = useCluster({ nodes: 1 });

test('says that rules are not enforced, and lists connections without users', async (t) => {
  const page = await cluster.open(t, '/access');
  await page.getByText('Logins are off, so rules are not enforced').waitFor();
  await page.getByText('No users.').waitFor();
  await check(page, 'access-empty');
  await page.getByRole('link', { name: 'Connections', exact: true }).click();
  await page.getByRole('row').filter({ hasText: 'Mozilla' }).first().waitFor();
  await check(page, 'connections-without-logins');
});
