// The script shared by all console pages. Every two seconds it fetches the page's view (JSON) from
// the node and binds it to the elements with these attributes:
//
//   data-field="a.b"      shows the value a.b; data-as sets the format, data-link the URL prefix
//   data-rows="a"         repeats the element's first template for each row of the list a
//   data-if, data-unless  shows the element only if the value is present, or absent
//   data-sort, data-turn  links that sort the list by a column, or go to another page of it
//   data-history="a"      draws a sparkline of the value a while the page is open
//
// User-supplied strings are always inserted as text, never as HTML.

/** @typedef {{ [field: string]: any }} ViewData */
/** @typedef {{ level: string, text: string }} Note */

const POLL_INTERVAL_MS = 2_000;
const REQUEST_TIMEOUT_MS = 5_000;
const DEBOUNCE_MS = 200;
const HISTORY_MS = 180_000;

const integer = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });
const clock = new Intl.DateTimeFormat(undefined, { timeStyle: 'medium' });

/** @param {number} value @param {string[]} units @param {number[]} steps */
function scaled(value, units, steps) {
  let at = 0;
  while (at < steps.length && value >= steps[at]) {
    value /= steps[at];
    at += 1;
  }
  return `${value < 1_000 ? short.format(value) : integer.format(value)} ${units[at]}`;
}

/** @param {number} value */
const bytes = (value) =>
  scaled(value, ['B', 'KiB', 'MiB', 'GiB', 'TiB'], [1_024, 1_024, 1_024, 1_024]);

/** @type {{ [as: string]: (value: any) => string }} */
const formats = {
  text: String,
  bytes,
  count: integer.format,
  list: (values) => values.join(', '),
  rate: (value) => (value < 100 ? short.format(value) : integer.format(value)),
  age: (seconds) => {
    // Use the smaller unit below 2 min, 2 h or 2 days, to keep precision.
    if (seconds < 120) return `${seconds} s`;
    if (seconds < 7_200) return `${Math.floor(seconds / 60)} min`;
    if (seconds < 172_800) return `${Math.floor(seconds / 3_600)} h`;
    return `${integer.format(Math.floor(seconds / 86_400))} days`;
  },
};

/** @param {string} name @param {string} text */
function element(name, text) {
  const created = document.createElement(name);
  created.textContent = text;
  return created;
}

/** @param {Note} note */
function badge({ level, text }) {
  const created = element('span', text);
  created.className = `note ${level}`;
  return created;
}

/**
 * Formats that produce elements instead of plain text.
 * @type {{ [as: string]: (value: any) => (Node | string)[] }}
 */
const renderers = {
  note: (note) => [badge(note)],
  notes: (notes) => notes.map(badge),
  // Text between backticks is rendered as code.
  prose: (text) =>
    text
      .split('`')
      .map((/** @type {string} */ part, /** @type {number} */ at) =>
        at % 2 === 1 ? element('code', part) : part,
      ),
  disk: ({ free, total, low }) => {
    const text = `${bytes(free)} free of ${bytes(total)}`;
    if (total === 0) return [`${bytes(free)} free`];
    const meter = document.createElement('meter');
    [meter.max, meter.value] = [total, total - free];
    meter.className = low ? 'low' : '';
    meter.setAttribute('aria-hidden', 'true');
    return [meter, element('span', text)];
  },
};

/** @param {ViewData} data @param {string | undefined} field @returns {any} */
const find = (data, field = '') => field.split('.').reduce((part, name) => part?.[name], data);

/** @param {any} value */
const isPresent = (value) => (Array.isArray(value) ? value.length > 0 : Boolean(value));

/**
 * Last value of each element. Unchanged elements are skipped, which preserves text selections.
 * @type {WeakMap<Element, string>}
 */
const rendered = new WeakMap();

/** @param {HTMLElement} target @param {ViewData} data */
function bind(target, data) {
  const { field, as = 'text', link, level, rows } = target.dataset;
  const { if: condition, unless } = target.dataset;
  if (condition || unless) {
    const isHidden =
      (condition && !isPresent(find(data, condition))) || isPresent(find(data, unless));
    target.hidden = Boolean(isHidden);
  }
  if (level) target.className = find(data, level);
  if (rows) renderRows(target, find(data, rows) ?? []);
  if (!field) return;
  const value = find(data, field) ?? null;
  const now = JSON.stringify(value);
  if (rendered.get(target) === now) return;
  rendered.set(target, now);
  target.classList.toggle('muted', value === null || value === 0);
  if (value === null) target.textContent = '–';
  else if (renderers[as]) target.replaceChildren(...renderers[as](value));
  else target.textContent = formats[as](value);
  if (link) target.setAttribute('href', link + encodeURIComponent(value));
}

const BOUND_SELECTOR = '[data-field], [data-rows], [data-if], [data-unless], [data-level]';

/** @param {HTMLElement} list @param {ViewData[]} rows */
function renderRows(list, rows) {
  const template = /** @type {HTMLTemplateElement} */ (list.querySelector('template'));
  const lines = [...list.children].filter((line) => line !== template);
  lines.splice(rows.length).forEach((line) => line.remove());
  rows.forEach((row, at) => {
    let line = lines[at];
    if (!line) {
      line = /** @type {Element} */ (template.content.firstElementChild?.cloneNode(true));
      list.append(line);
    }
    for (const target of [line, ...line.querySelectorAll(BOUND_SELECTOR)]) {
      bind(/** @type {HTMLElement} */ (target), row);
    }
  });
}

/**
 * Returns the current URL with changed query parameters. A null value removes the parameter.
 * @param {{ [name: string]: string | null }} changes
 */
function urlWith(changes) {
  const query = new URLSearchParams(location.search);
  for (const [name, value] of Object.entries(changes)) {
    if (value) query.set(name, value);
    else query.delete(name);
  }
  const text = query.toString();
  return location.pathname + (text && `?${text}`);
}

/** @param {string} selector */
const all = (selector) => /** @type {HTMLElement[]} */ ([...document.querySelectorAll(selector)]);

/** Updates the sort links, page links and search box from the URL. @param {ViewData} data */
function updateControls(data) {
  const query = new URLSearchParams(location.search);
  const now = query.get('sort') ?? 'name';
  const column = now.replace('-', '');
  for (const head of all('[data-sort]')) {
    const first = head.dataset.sort ?? '';
    const isSorted = first.replace('-', '') === column;
    const other = now === column ? `-${column}` : column;
    head.firstElementChild?.setAttribute(
      'href',
      urlWith({ sort: isSorted ? other : first, page: null }),
    );
    if (isSorted) head.setAttribute('aria-sort', now === column ? 'ascending' : 'descending');
    else head.removeAttribute('aria-sort');
  }
  for (const link of all('[data-turn]')) {
    const page = data.page + Number(link.dataset.turn);
    if (page >= 1 && page <= data.pages) link.setAttribute('href', urlWith({ page: String(page) }));
    else link.removeAttribute('href');
    link.setAttribute('aria-disabled', String(!link.hasAttribute('href')));
  }
  for (const pager of all('.turn')) pager.hidden = data.pages < 2;
  const input = search();
  if (input && input !== document.activeElement) input.value = query.get('search') ?? '';
}

const search = () =>
  /** @type {HTMLInputElement | null} */ (document.querySelector('[type=search]'));

/** Draws the sparklines from this tab's recent samples. @param {ViewData} data */
function drawSparklines(data) {
  const charts = all('[data-history]');
  const values = charts.map((chart) => find(data, chart.dataset.history));
  if (values.length === 0 || values.includes(undefined)) return;
  const now = Date.now();
  /** @type {number[][]} */
  const samples = JSON.parse(sessionStorage.getItem('history') ?? '[]');
  const history = [...samples.filter(([at]) => at > now - HISTORY_MS), [now, ...values]];
  sessionStorage.setItem('history', JSON.stringify(history));
  charts.forEach((chart, at) => {
    const peak = Math.max(1, ...history.map((values) => values[at + 1]));
    const points = history.map((values) => {
      const x = 100 - ((now - values[0]) / HISTORY_MS) * 100;
      return `${x.toFixed(1)},${(19 - (values[at + 1] / peak) * 18).toFixed(1)}`;
    });
    chart.firstElementChild?.setAttribute('points', points.join(' '));
  });
}

const { view, node } = document.body.dataset;
const title = document.title;
const errorBanner = /** @type {HTMLElement} */ (document.getElementById('error'));

/** Bound elements outside of lists. They exist for the lifetime of the page. */
const boundElements = all(BOUND_SELECTOR).filter(
  (target) => !target.parentElement?.closest('[data-rows]'),
);

/** Time of the last successful response. */
let lastSuccessMs = 0;
/** Id of the latest request. Responses to earlier requests are ignored. */
let latestRequest = 0;
let timer = 0;

/** @param {ViewData} data */
function render(data) {
  boundElements.forEach((target) => bind(target, data));
  updateControls(data);
  drawSparklines(data);
  const isHealthy = !data.health || ['good', 'notice'].includes(data.health.level);
  document.title = isHealthy ? title : `${data.health.text} - ${title}`;
}

/** Shows an error and marks the page as stale; an empty string clears it. @param {string} message */
function showError(message) {
  const staleNote =
    lastSuccessMs > 0 && message !== '' ? ` Showing data from ${clock.format(lastSuccessMs)}.` : '';
  const text = message + staleNote;
  if (errorBanner.textContent !== text) errorBanner.textContent = text;
  errorBanner.hidden = message === '';
  document.body.classList.toggle('stale', message !== '');
  if (message !== '') document.title = `Out of date - ${title}`;
}

async function refresh() {
  clearTimeout(timer);
  latestRequest += 1;
  const request = latestRequest;
  let keepPolling = true;
  try {
    const signal = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
    const response = await fetch(`/api/${view}${location.search}`, { signal });
    const data = response.ok ? await response.json() : await response.text();
    if (request !== latestRequest) return;
    if (response.ok) {
      lastSuccessMs = Date.now();
      render(data);
      showError('');
    } else {
      // Stop polling after 401 or 403: a retry would be denied too.
      keepPolling = response.status !== 401 && response.status !== 403;
      showError(keepPolling ? data.trim() : `${data.trim()} Reload the page to log in.`);
    }
  } catch {
    if (request !== latestRequest) return;
    showError(`Node ${node} is not responding.`);
  }
  if (keepPolling && !document.hidden) timer = setTimeout(refresh, POLL_INTERVAL_MS);
}

/** Navigates within the page, without a reload. @param {string} to @param {boolean} isNew */
function navigate(to, isNew) {
  if (isNew) history.pushState(null, '', to);
  else history.replaceState(null, '', to);
  refresh();
}

document.addEventListener('click', (event) => {
  const target = event.target instanceof Element ? event.target.closest('a') : null;
  const isPlain = !(event.ctrlKey || event.metaKey || event.shiftKey || event.altKey);
  if (!target?.closest('[data-sort], .turn') || !target.href || !isPlain) return;
  event.preventDefault();
  navigate(target.href, true);
});
document.addEventListener('input', () => {
  clearTimeout(timer);
  timer = setTimeout(
    () => navigate(urlWith({ search: search()?.value ?? '', page: null }), false),
    DEBOUNCE_MS,
  );
});
document.addEventListener('submit', (event) => {
  event.preventDefault();
  navigate(urlWith({ search: search()?.value ?? '', page: null }), false);
});
document.addEventListener('keydown', (event) => {
  const isTyping = event.target instanceof HTMLInputElement;
  if (event.key !== '/' || isTyping || event.ctrlKey || event.metaKey || !search()) return;
  event.preventDefault();
  search()?.focus();
});
document.addEventListener('visibilitychange', () => {
  if (!document.hidden) refresh();
});
addEventListener('popstate', refresh);
refresh();
