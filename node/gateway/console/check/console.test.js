// The console's script on its pages, with views that no user should get to feel.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { runInNewContext } from 'node:vm';
import { parseHTML } from 'linkedom';

const read = (name) => readFileSync(new URL(`../files/${name}`, import.meta.url), 'utf8');

/** A page as the node puts it together, after the script has had this answer. */
async function open(view, answer, search = '') {
  let html = read('frame.html').replace('{{content}}', read(`pages/${view}.html`));
  html = html.replace('{{search}}', read('search.html')).replace('{{turn}}', read('turn.html'));
  html = html.replaceAll('{{view}}', view).replaceAll('{{node}}', '1');
  const { document, Element, HTMLInputElement } = parseHTML(html);
  const asked = [];
  const timers = [];
  const fetch = async (address) => {
    asked.push(address);
    return answer();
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
  return { document, asked, timers };
}

const said = (view) => () => ({ ok: true, status: 200, json: async () => view });
const refused = (status, text) => () => ({ ok: false, status, text: async () => text });

const HOSTILE = `"><img src=x onerror=alert(1)><script>alert(2)</script>&lt;b&gt;' \`<i>\``;
const LIST = { node: 1, health: null, total: 70, found: 60, page: 1, pages: 2, silent: [] };

/** Nothing in the page is there because a user has written it. */
function isHarmless(document) {
  assert.equal(document.querySelectorAll('img[src=x], i, b[onerror], [onerror]').length, 0);
  assert.equal(document.querySelectorAll('script').length, 1);
}

test('markup in texts of users stays text', async () => {
  const notes = [{ level: 'warning', text: HOSTILE }];
  const row = { name: HOSTILE, notes, pattern: HOSTILE, behind: 3, oldest_s: 200, attached: null };
  const { document } = await open('subscriptions', said({ ...LIST, rows: [row] }));
  isHarmless(document);
  const cells = document.querySelectorAll('tbody > tr > *');
  assert.equal(cells[0].querySelector('[data-field=name]').textContent, HOSTILE);
  assert.equal(cells[0].querySelector('.note').textContent, HOSTILE);
  assert.deepEqual(
    [...cells].slice(1).map((cell) => cell.textContent),
    [HOSTILE, '3', '3 min', '–'],
  );
});

test('the overview keeps it text as well, and in links', async () => {
  const problem = { level: 'critical', text: HOSTILE, advice: 'run `kontiki x`', for_s: 5 };
  const cluster = { problems: [problem], nodes: [], shards: 5, whole: 5 };
  const queue = { name: HOSTILE, notes: [], available: 1, oldest_s: null };
  const health = { level: 'critical', text: '1 problem' };
  const view = { node: 1, health, cluster, longest: [queue], behind: [], silent: [2] };
  const { document } = await open('overview', said(view));
  isHarmless(document);
  assert.equal(document.querySelector('.problems h3').textContent, HOSTILE.replaceAll('`', ''));
  assert.equal(document.querySelector('.problems li').className, 'critical');
  assert.equal(document.querySelector('.problems code').textContent, '<i>');
  const link = document.querySelector('tbody a').getAttribute('href');
  assert.equal(link, `/queues?search=${encodeURIComponent(HOSTILE)}`);
  assert.equal(document.title, '1 problem - {{title}} - Kontiki');
});

test('links of a list lead to the same list', async () => {
  const { document, asked } = await open('queues', said({ ...LIST, rows: [] }), '?sort=-available');
  assert.deepEqual(asked, ['/api/queues?sort=-available']);
  const href = (selector) => document.querySelector(selector).getAttribute('href');
  assert.equal(href('[data-sort=name] a'), '/queues?sort=name');
  assert.equal(href('[data-sort=-available] a'), '/queues?sort=available');
  assert.equal(href('[data-turn="1"]'), '/queues?sort=-available&page=2');
  assert.equal(href('[data-turn="-1"]'), null);
  const disabled = document.querySelectorAll('[aria-disabled=true][tabindex]');
  assert.deepEqual([disabled.length, disabled[0].textContent], [1, 'Previous']);
  const sorted = document.querySelector('[aria-sort]');
  assert.deepEqual([sorted.textContent, sorted.getAttribute('aria-sort')], ['Ready', 'descending']);
});

test('a page says that it is old when the node stops answering', async () => {
  let answer = said({ ...LIST, rows: [] });
  const { document, timers } = await open('queues', () => answer());
  const trouble = document.getElementById('trouble');
  assert.equal(trouble.hidden, true);
  answer = () => Promise.reject(new Error('refused'));
  await timers.pop()();
  assert.match(trouble.textContent, /^Node 1 doesn't answer. You see what was so at .*\d/);
  assert.equal(trouble.hidden, false);
  assert.match(document.title, /^Out of date/);
  assert.ok(document.body.classList.contains('old'));
  answer = refused(503, 'Node 1 is starting: <b>\n');
  await timers.pop()();
  assert.match(trouble.textContent, /^Node 1 is starting: <b> You see/);
  answer = said({ ...LIST, rows: [] });
  await timers.pop()();
  assert.equal(trouble.hidden, true);
  assert.ok(!document.body.classList.contains('old'));
});

test('who is not let in is not asked for again and again', async () => {
  const { document, timers } = await open('queues', refused(401, 'ann is locked'));
  assert.match(document.getElementById('trouble').textContent, /^ann is locked Reload the page/);
  assert.deepEqual(timers, []);
});
