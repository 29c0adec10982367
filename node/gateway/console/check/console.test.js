// Runs the console script on its pages, with hostile data and failing responses.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { runInNewContext } from 'node:vm';
import { parseHTML } from 'linkedom';

const read = (name) => readFileSync(new URL(`../files/${name}`, import.meta.url), 'utf8');

/** Assembles a page as the node does, and runs the script with `respond` as the mock server. */
async function open(view, respond, search = '') {
  let html = read('frame.html').replace('{{content}}', read(`pages/${view}.html`));
  html = html.replace('{{search}}', read('search.html')).replace('{{turn}}', read('turn.html'));
  html = html.replaceAll('{{view}}', view).replaceAll('{{node}}', '1');
  const { document, Element, HTMLInputElement } = parseHTML(html);
  const requests = [];
  const timers = [];
  const fetch = async (url) => {
    requests.push(url);
    return respond();
  };
  const storage = new Map();
  runInNewContext(read('console.js'), {
    document,
    Element,
    HTMLInputElement,
    URLSearchParams,
    AbortSignal,
    fetch,
    location: { pathname: `/${view}`, search },
    sessionStorage: { getItem: (key) => storage.get(key) ?? null, setItem: () => {} },
    addEventListener: () => {},
    setTimeout: (next) => timers.push(next),
    clearTimeout: () => {},
  });
  await new Promise((done) => setTimeout(done, 10));
  return { document, requests, timers };
}

const success = (view) => () => ({ ok: true, status: 200, json: async () => view });
const failure = (status, text) => () => ({ ok: false, status, text: async () => text });

const HOSTILE = `"><img src=x onerror=alert(1)><script>alert(2)</script>&lt;b&gt;' \`<i>\``;
const LIST = { node: 1, health: null, total: 70, found: 60, page: 1, pages: 2, silent: [] };

/** Asserts that no user-supplied markup became an element. */
function assertNoInjection(document) {
  assert.equal(document.querySelectorAll('img[src=x], i, b[onerror], [onerror]').length, 0);
  assert.equal(document.querySelectorAll('script').length, 1);
}

test('markup in user-supplied strings is rendered as text', async () => {
  const notes = [{ level: 'warning', text: HOSTILE }];
  const row = { name: HOSTILE, notes, pattern: HOSTILE, behind: 3, oldest_s: 200, attached: null };
  const { document } = await open('subscriptions', success({ ...LIST, rows: [row] }));
  assertNoInjection(document);
  const cells = document.querySelectorAll('tbody > tr > *');
  assert.equal(cells[0].querySelector('[data-field=name]').textContent, HOSTILE);
  assert.equal(cells[0].querySelector('.note').textContent, HOSTILE);
  assert.deepEqual(
    [...cells].slice(1).map((cell) => cell.textContent),
    [HOSTILE, '3', '3 min', '–'],
  );
});

test('the overview escapes user-supplied strings in text and links', async () => {
  const problem = { level: 'critical', text: HOSTILE, advice: 'run `kontiki x`', for_s: 5 };
  const cluster = { problems: [problem], nodes: [], shards: 5, whole: 5 };
  const queue = { name: HOSTILE, notes: [], available: 1, oldest_s: null };
  const health = { level: 'critical', text: '1 problem' };
  const view = { node: 1, health, cluster, longest: [queue], behind: [], silent: [2] };
  const { document } = await open('overview', success(view));
  assertNoInjection(document);
  assert.equal(document.querySelector('.problems h3').textContent, HOSTILE.replaceAll('`', ''));
  assert.equal(document.querySelector('.problems li').className, 'critical');
  assert.equal(document.querySelector('.problems code').textContent, '<i>');
  const link = document.querySelector('tbody a').getAttribute('href');
  assert.equal(link, `/queues?search=${encodeURIComponent(HOSTILE)}`);
  assert.equal(document.title, '1 problem - {{title}} - Kontiki');
});

test('sort and page links preserve the query', async () => {
  const { document, requests } = await open(
    'queues',
    success({ ...LIST, rows: [] }),
    '?sort=-available',
  );
  assert.deepEqual(requests, ['/api/queues?sort=-available']);
  const href = (selector) => document.querySelector(selector).getAttribute('href');
  assert.equal(href('[data-sort=name] a'), '/queues?sort=name');
  assert.equal(href('[data-sort=-available] a'), '/queues?sort=available');
  assert.equal(href('[data-turn="1"]'), '/queues?sort=-available&page=2');
  assert.equal(href('[data-turn="-1"]'), null);
  const disabled = document.querySelectorAll('[aria-disabled=true][tabindex]');
  assert.deepEqual([disabled.length, disabled[0].textContent], [1, 'Previous']);
  const sorted = document.querySelector('[aria-sort]');
  assert.deepEqual(
    [sorted.textContent, sorted.getAttribute('aria-sort')],
    ['Available', 'descending'],
  );
});

test('a page is marked stale when the node stops responding', async () => {
  let respond = success({ ...LIST, rows: [] });
  const { document, timers } = await open('queues', () => respond());
  const banner = document.getElementById('error');
  assert.equal(banner.hidden, true);
  respond = () => Promise.reject(new Error('refused'));
  await timers.pop()();
  assert.match(banner.textContent, /^Node 1 is not responding. Showing data from .*\d/);
  assert.equal(banner.hidden, false);
  assert.match(document.title, /^Out of date/);
  assert.ok(document.body.classList.contains('stale'));
  respond = failure(503, 'Node 1 is starting: <b>\n');
  await timers.pop()();
  assert.match(banner.textContent, /^Node 1 is starting: <b> Showing data/);
  respond = success({ ...LIST, rows: [] });
  await timers.pop()();
  assert.equal(banner.hidden, true);
  assert.ok(!document.body.classList.contains('stale'));
});

test('polling stops after an authentication failure', async () => {
  const { document, timers } = await open('queues', failure(401, 'ann is locked'));
  assert.match(document.getElementById('error').textContent, /^ann is locked Reload the page/);
  assert.deepEqual(timers, []);
});
