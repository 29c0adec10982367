// A real cluster and a headless browser for the tests of one file.
//
// KONTIKI_BIN is the program. CHROMIUM is the browser; the default is `chromium` on the PATH.
// CONSOLE_BUNDLE names a directory whose script and style sheet replace those of the program.
// With CONSOLE_SCREENSHOTS, `check` saves pictures of each page in that directory.

import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { basename, join } from 'node:path';
import { createInterface } from 'node:readline';
import { after, before } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import axe from 'axe-core';
import { chromium } from 'playwright-core';

const { KONTIKI_BIN, CHROMIUM, CONSOLE_BUNDLE, CONSOLE_SCREENSHOTS } = process.env;
const TIMEOUT_MS = 45_000;
// A browser's first page starts further processes and reads its fonts, while other tests start too.
let loadTimeoutMs = 180_000;
const HARNESS = fileURLToPath(new URL('../../../../../tests/harness/serve.py', import.meta.url));

export const PASSWORD = 'correct horse battery';

/** Text that would run a script or add an element if a page treated it as HTML. */
export const MARKUP = '"><img src=x onerror=alert(1)><script>alert(2)</script>';

// By default, these signals would not run the `exit` handlers that stop the child processes.
for (const signal of ['SIGHUP', 'SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));

/** Starts the program. It does not outlive the tests. */
export function start(words, options, program = KONTIKI_BIN) {
  const child = spawn(program, words, options);
  const kill = () => child.kill('SIGKILL');
  process.on('exit', kill);
  child.on('exit', () => process.off('exit', kill));
  return child;
}

/** Repeats `attempt` until it does not throw, and returns its result. */
export async function eventually(attempt) {
  const deadline = Date.now() + TIMEOUT_MS;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (Date.now() > deadline) throw error;
      await sleep(200);
    }
  }
}

class Cluster {
  /** The process ids of the nodes, from node 1. */
  pids = [];
  environment = {};

  async start({ nodes = 3, settings = [], hasLogins = false }) {
    const words = [HARNESS, `--nodes=${nodes}`, ...settings.map((it) => `--set=${it}`)];
    if (hasLogins) {
      words.push(`--administrator=root:${PASSWORD}`);
      this.environment = { KONTIKI_USER: 'root', KONTIKI_PASSWORD: PASSWORD };
    }
    // The harness stops the nodes and deletes their data when this process exits.
    this.process = spawn('python3', ['-B', ...words], { stdio: ['ignore', 'pipe', 'inherit'] });
    this.exit = once(this.process, 'exit');
    const ready = once(createInterface(this.process.stdout), 'line');
    const [line] = await Promise.race([ready, this.exit.then(() => [])]);
    assert.ok(line, 'the cluster did not start');
    const [, basePort, pids, directory] = line.match(/(\S+) (\S+) (.+)/);
    this.basePort = Number(basePort);
    this.pids = pids.split(',').map(Number);
    this.directory = directory;
  }

  /** Starts another cluster of one node, which shares the browser, until the test `t` ends. */
  async another(t) {
    const other = Object.assign(new Cluster(), { browser: this.browser });
    t.after(() => other.stop());
    await other.start({ nodes: 1 });
    return other;
  }

  async stop() {
    if (this.process?.kill()) await this.exit;
  }

  port(protocol, node = 1) {
    const protocols = [
      'grpc',
      'peer',
      'http',
      'kafka',
      'sqs',
      'amqp',
      'management',
      'kurrentdb',
      'registry',
    ];
    return this.basePort + 10 * (node - 1) + protocols.indexOf(protocol);
  }

  url(path, node = 1) {
    return `http://127.0.0.1:${this.port('http', node)}${path}`;
  }

  #command(words) {
    const env = { ...process.env, ...this.environment };
    return [[`--bootstrap=127.0.0.1:${this.port('grpc')}`, ...words], { env }];
  }

  /** Runs a command of the command line, as the administrator, and returns its output. */
  cli(words, input = '') {
    const [all, options] = this.#command(words);
    const limits = { maxBuffer: 64 << 20, timeout: 2 * TIMEOUT_MS };
    return execFileSync(KONTIKI_BIN, all, {
      ...options,
      ...limits,
      input,
      encoding: 'utf8',
      stdio: 'pipe',
    });
  }

  json(words, input) {
    return JSON.parse(this.cli(['--output=json', ...words], input));
  }

  /** Starts a command, such as a consumer, that runs until the test `t` ends. */
  background(t, words) {
    const [all, options] = this.#command(words);
    const child = start(all, { ...options, stdio: 'ignore' });
    t.after(() => child.kill('SIGKILL'));
    return child;
  }

  /**
   * Opens a page for the test `t`. A script error, or a request outside `sites`, fails it. The
   * first of these is the console.
   */
  async open(t, path, { user, node = 1, sites = [this.url('', node)] } = {}) {
    const username = user ?? this.environment.KONTIKI_USER;
    const httpCredentials = username ? { username, password: PASSWORD } : undefined;
    const viewport = { width: 1280, height: 800 };
    const context = await this.browser.newContext({
      httpCredentials,
      viewport,
      timezoneId: 'UTC',
      ignoreHTTPSErrors: true,
    });
    context.setDefaultTimeout(TIMEOUT_MS);
    if (CONSOLE_BUNDLE) {
      await context.route(/\/console\.(js|css)$/, (route) =>
        route.fulfill({ path: join(CONSOLE_BUNDLE, basename(route.request().url())) }),
      );
    }
    const page = await context.newPage();
    page.errors = [];
    page.on('pageerror', (error) => page.errors.push(error.stack));
    page.on('console', (message) => {
      const isStatus = message.text().startsWith('Failed to load resource');
      if (message.type() === 'error' && !isStatus) page.errors.push(message.text());
    });
    const pending = new Set();
    page.on('requestfinished', (request) => pending.delete(request));
    page.on('request', (request) => {
      pending.add(request);
      if (!sites.some((site) => request.url().startsWith(`${site}/`)))
        page.errors.push(request.url());
    });
    t.after(async () => {
      await context.close();
      assert.deepEqual(page.errors, []);
    });
    await page.goto(sites[0] + path, { timeout: loadTimeoutMs }).catch((cause) => {
      const urls = [...pending].map((it) => it.url());
      throw new Error(`the page did not load; requests without a response: [${urls}]`, { cause });
    });
    loadTimeoutMs = TIMEOUT_MS;
    return page;
  }
}

/** Returns a cluster that runs during the tests of the file. `prepare` may fill it with data. */
export function useCluster(options = {}, prepare = () => {}) {
  const cluster = new Cluster();
  before(async () => {
    const executablePath =
      CHROMIUM ?? execFileSync('sh', ['-c', 'command -v chromium'], { encoding: 'utf8' }).trim();
    // The browser resolves no names, so that it cannot contact its vendor.
    const args = [
      '--disable-gpu',
      '--disable-quic',
      '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE 127.0.0.2',
    ];
    // One after the other, so that `after` finds whatever has started if the other fails.
    cluster.browser = await chromium.launch({ executablePath, args });
    await cluster.start(options);
    await prepare(cluster);
  });
  after(() => Promise.all([cluster.browser?.close(), cluster.stop()]));
  return cluster;
}

/**
 * Checks the page as it is now, wide in light colors and 390 px wide in dark colors: no violations
 * of accessibility rules, no horizontal scrolling, no elements made from users' text, and no
 * control or direction characters.
 */
export async function check(page, name) {
  await page.locator('h1').waitFor();
  await page.locator('.loading').first().waitFor({ state: 'detached' });
  assert.equal(await page.locator('img[src=x], [onerror], body script').count(), 0);
  const shown = await page.evaluate(() => {
    const labels = [...document.querySelectorAll('[title], [aria-label]')];
    return [
      document.title,
      document.body.textContent,
      ...labels.map((it) => it.title + it.ariaLabel),
    ];
  });
  assert.doesNotMatch(shown.join(), /(?![\n\t])[\p{Cc}\p{Bidi_Control}]/u, name);
  if (!(await page.evaluate(() => 'axe' in window))) await page.evaluate(axe.source);
  for (const [width, colorScheme] of [
    [390, 'dark'],
    [1280, 'light'],
  ]) {
    await page.setViewportSize({ width, height: 800 });
    await page.emulateMedia({ colorScheme });
    // Charts adapt in the frame after a resize.
    await page.evaluate(
      () => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))),
    );
    if (CONSOLE_SCREENSHOTS) {
      await page.screenshot({
        path: join(CONSOLE_SCREENSHOTS, `${name}-${width}.png`),
        fullPage: true,
        caret: 'initial',
      });
    }
    const { violations } = await page.evaluate(() =>
      window.axe.run({ preload: false, resultTypes: ['violations'] }),
    );
    const found = violations.map(
      ({ id, nodes }) => `${id}: ${nodes[0].html}\n${nodes[0].failureSummary}`,
    );
    assert.deepEqual(found, [], `${name} at ${width} px`);
    const used = await page.evaluate(() => document.documentElement.scrollWidth);
    assert.ok(used <= width, `${name} needs ${used} px of ${width}`);
  }
  assert.deepEqual(page.errors, []);
}
