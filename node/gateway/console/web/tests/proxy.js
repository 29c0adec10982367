// nginx in front of two nodes, with the `location` block of the manual.

import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { eventually, start } from './fixture.js';

const ROOT = fileURLToPath(new URL('../../../../..', import.meta.url));

/** Reserves the proxy's port. nginx cannot choose a free one, so this forwards to its socket. */
export async function reserveProxy(directory) {
  const server = createServer({ noDelay: true }, (client) =>
    pipeline(client, connect(join(directory, 'nginx.sock')), client, () => {}),
  );
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  return `https://127.0.0.1:${server.address().port}/kontiki`;
}

/** Node 1 starts each login, node 2 completes it, and other requests alternate. */
export async function startProxy(directory, cluster) {
  const manual = readFileSync(join(ROOT, 'docs/operate/console-access.md'), 'utf8');
  const [block] = manual.match(/location \/kontiki\/ \{[^}]*\}/);
  const address = (node) => `127.0.0.1:${cluster.port('http', node)}`;
  const pinned = (path, node) =>
    block
      .replace('/kontiki/', `/kontiki/${path}`)
      .replace('//kontiki/', `//${address(node)}/${path}`);
  const buffers = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'];
  writeFileSync(
    join(directory, 'nginx.conf'),
    `daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
    http {
      access_log off; ${buffers.map((it) => `${it}_temp_path ${it};`).join(' ')}
      upstream kontiki { server ${address(1)}; server ${address(2)}; }
      server {
        listen unix:${directory}/nginx.sock ssl;
        ssl_certificate cert.pem; ssl_certificate_key key.pem;
        ${block} ${pinned('auth/login', 1)} ${pinned('auth/callback', 2)}
      }
    }`,
  );
  const tools = execFileSync(join(ROOT, 'scripts/tool'), ['nginx'], { encoding: 'utf8' }).trim();
  start(['-p', directory, '-c', 'nginx.conf'], { stdio: 'inherit' }, join(tools, 'nginx')).unref();
  await eventually(() => statSync(join(directory, 'nginx.sock')));
}
