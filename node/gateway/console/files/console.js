// The script of all pages of the console. Every two seconds it asks the node for the view of the page,
// and puts what the view says into the elements that name it:
//
//   data-field="a.b"      the value a.b; data-as says how it is written, data-link where it leads
//   data-rows="a"         the first template in it, once for each row of the list a
//   data-if, data-unless  shown if there is a value, or if there is none
//   data-sort, data-turn  links to the same list, sorted by a column or turned to another page
//   data-history="a"      a line: how the value a has changed while the page was open
//
// What users have written becomes text, never HTML.

/** @typedef {{ [field: string]: any }} Said */
/** @typedef {{ level: string, text: string }} Note */

const EVERY_MS = 2_000;
const PATIENCE_MS = 5_000;
const TYPING_MS = 200;
const HISTORY_MS = 180_000;

const whole = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });
const clock = new Intl.DateTimeFormat(undefined, { timeStyle: 'medium' });

/** @param {number} value @param {string[]} units @param {number[]} steps */
function scaled(value, units, steps) {
  let at = 0;
  while (at < steps.length && value >= steps[at]) {
    value /= steps[at];
    at += 1;
  }
  return `${value < 1_000 ? short.format(value) : whole.format(value)} ${units[at]}`;
}

/** @param {number} value */
const bytes = (value) =>
  scaled(value, ['B', 'KiB', 'MiB', 'GiB', 'TiB'], [1_024, 1_024, 1_024, 1_024]);

/** @type {{ [as: string]: (value: any) => string }} */
const formats = {
  text: String,
  bytes,
  count: whole.format,
  list: (values) => values.join(', '),
  rate: (value) => (value < 100 ? short.format(value) : whole.format(value)),
  age: (seconds) => {
    // A minute says less than its seconds.
    if (seconds < 120) return `${seconds} s`;
    if (seconds < 7_200) return `${Math.floor(seconds / 60)} min`;
    if (seconds < 172_800) return `${Math.floor(seconds / 3_600)} h`;
    return `${whole.format(Math.floor(seconds / 86_400))} days`;
  },
};

/** @param {string} name @param {string} text */
function element(name, text) {
  const made = document.createElement(name);
  made.textContent = text;
  return made;
}

/** @param {Note} note */
function badge({ level, text }) {
  const made = element('span', text);
  made.className = `note ${level}`;
  return made;
}

/**
 * Values that are more than a text.
 * @type {{ [as: string]: (value: any) => (Node | string)[] }}
 */
const shapes = {
  note: (note) => [badge(note)],
  notes: (notes) => notes.map(badge),
  // Commands stand between backticks.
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

/** @param {Said} said @param {string | undefined} field @returns {any} */
const find = (said, field = '') => field.split('.').reduce((part, name) => part?.[name], said);

/** @param {any} value */
const isThere = (value) => (Array.isArray(value) ? value.length > 0 : Boolean(value));

/**
 * What each element shows: nothing is touched that stays the same, so that a selection stays too.
 * @type {WeakMap<Element, string>}
 */
const shown = new WeakMap();

/** @param {HTMLElement} place @param {Said} said */
function show(place, said) {
  const { field, as = 'text', link, level, rows } = place.dataset;
  const { if: wanted, unless } = place.dataset;
  if (wanted || unless) {
    const isHidden = (wanted && !isThere(find(said, wanted))) || isThere(find(said, unless));
    place.hidden = Boolean(isHidden);
  }
  if (level) place.className = find(said, level);
  if (rows) repeat(place, find(said, rows) ?? []);
  if (!field) return;
  const value = find(said, field) ?? null;
  const now = JSON.stringify(value);
  if (shown.get(place) === now) return;
  shown.set(place, now);
  place.classList.toggle('nothing', value === null || value === 0);
  if (value === null) place.textContent = '–';
  else if (shapes[as]) place.replaceChildren(...shapes[as](value));
  else place.textContent = formats[as](value);
  if (link) place.setAttribute('href', link + encodeURIComponent(value));
}

const PLACES = '[data-field], [data-rows], [data-if], [data-unless], [data-level]';

/** @param {HTMLElement} list @param {Said[]} rows */
function repeat(list, rows) {
  const template = /** @type {HTMLTemplateElement} */ (list.querySelector('template'));
  const lines = [...list.children].filter((line) => line !== template);
  lines.splice(rows.length).forEach((line) => line.remove());
  rows.forEach((row, at) => {
    let line = lines[at];
    if (!line) {
      line = /** @type {Element} */ (template.content.firstElementChild?.cloneNode(true));
      list.append(line);
    }
    for (const place of [line, ...line.querySelectorAll(PLACES)]) {
      show(/** @type {HTMLElement} */ (place), row);
    }
  });
}

/**
 * The address of the same page with other parameters; those that are null are left out.
 * @param {{ [name: string]: string | null }} changes
 */
function address(changes) {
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

/** Links of a list, as the address of the page says. @param {Said} said */
function arrange(said) {
  const query = new URLSearchParams(location.search);
  const now = query.get('sort') ?? 'name';
  const column = now.replace('-', '');
  for (const head of all('[data-sort]')) {
    const first = head.dataset.sort ?? '';
    const isNow = first.replace('-', '') === column;
    const other = now === column ? `-${column}` : column;
    head.firstElementChild?.setAttribute(
      'href',
      address({ sort: isNow ? other : first, page: null }),
    );
    if (isNow) head.setAttribute('aria-sort', now === column ? 'ascending' : 'descending');
    else head.removeAttribute('aria-sort');
  }
  for (const link of all('[data-turn]')) {
    const page = said.page + Number(link.dataset.turn);
    if (page >= 1 && page <= said.pages) link.setAttribute('href', address({ page: String(page) }));
    else link.removeAttribute('href');
    link.setAttribute('aria-disabled', String(!link.hasAttribute('href')));
  }
  for (const turn of all('.turn')) turn.hidden = said.pages < 2;
  const input = search();
  if (input && input !== document.activeElement) input.value = query.get('search') ?? '';
}

const search = () =>
  /** @type {HTMLInputElement | null} */ (document.querySelector('[type=search]'));

/** How values have changed, as long as this tab knows. @param {Said} said */
function draw(said) {
  const charts = all('[data-history]');
  const values = charts.map((chart) => find(said, chart.dataset.history));
  if (values.length === 0 || values.includes(undefined)) return;
  const now = Date.now();
  /** @type {number[][]} */
  const known = JSON.parse(sessionStorage.getItem('history') ?? '[]');
  const history = [...known.filter(([at]) => at > now - HISTORY_MS), [now, ...values]];
  sessionStorage.setItem('history', JSON.stringify(history));
  charts.forEach((chart, at) => {
    const most = Math.max(1, ...history.map((values) => values[at + 1]));
    const points = history.map((values) => {
      const x = 100 - ((now - values[0]) / HISTORY_MS) * 100;
      return `${x.toFixed(1)},${(19 - (values[at + 1] / most) * 18).toFixed(1)}`;
    });
    chart.firstElementChild?.setAttribute('points', points.join(' '));
  });
}

const { view, node } = document.body.dataset;
const title = document.title;
const trouble = /** @type {HTMLElement} */ (document.getElementById('trouble'));

/** Elements outside of lists: they are there for as long as the page is. */
const places = all(PLACES).filter((place) => !place.parentElement?.closest('[data-rows]'));

/** When the node answered last. */
let answered = 0;
/** Of questions under way only the last one counts. */
let turn = 0;
let timer = 0;

/** @param {Said} said */
function fill(said) {
  places.forEach((place) => show(place, said));
  arrange(said);
  draw(said);
  const isWell = !said.health || ['good', 'notice'].includes(said.health.level);
  document.title = isWell ? title : `${said.health.text} - ${title}`;
}

/** Says what is wrong, once, and that everything else on the page is old. @param {string} why */
function complain(why) {
  const old =
    answered > 0 && why !== '' ? ` You see what was so at ${clock.format(answered)}.` : '';
  const text = why + old;
  if (trouble.textContent !== text) trouble.textContent = text;
  trouble.hidden = why === '';
  document.body.classList.toggle('old', why !== '');
  if (why !== '') document.title = `Out of date - ${title}`;
}

async function look() {
  clearTimeout(timer);
  turn += 1;
  const mine = turn;
  let goesOn = true;
  try {
    const signal = AbortSignal.timeout(PATIENCE_MS);
    const answer = await fetch(`/api/${view}${location.search}`, { signal });
    const said = answer.ok ? await answer.json() : await answer.text();
    if (mine !== turn) return;
    if (answer.ok) {
      answered = Date.now();
      fill(said);
      complain('');
    } else {
      // Who may not see it, may not in two seconds either.
      goesOn = answer.status !== 401 && answer.status !== 403;
      complain(goesOn ? said.trim() : `${said.trim()} Reload the page to log in.`);
    }
  } catch {
    if (mine !== turn) return;
    complain(`Node ${node} doesn't answer.`);
  }
  if (goesOn && !document.hidden) timer = setTimeout(look, EVERY_MS);
}

/** Goes to another address of the same page. @param {string} to @param {boolean} isNew */
function go(to, isNew) {
  if (isNew) history.pushState(null, '', to);
  else history.replaceState(null, '', to);
  look();
}

document.addEventListener('click', (event) => {
  const target = event.target instanceof Element ? event.target.closest('a') : null;
  const isPlain = !(event.ctrlKey || event.metaKey || event.shiftKey || event.altKey);
  if (!target?.closest('[data-sort], .turn') || !target.href || !isPlain) return;
  event.preventDefault();
  go(target.href, true);
});
document.addEventListener('input', () => {
  clearTimeout(timer);
  timer = setTimeout(
    () => go(address({ search: search()?.value ?? '', page: null }), false),
    TYPING_MS,
  );
});
document.addEventListener('submit', (event) => {
  event.preventDefault();
  go(address({ search: search()?.value ?? '', page: null }), false);
});
document.addEventListener('keydown', (event) => {
  const isTyping = event.target instanceof HTMLInputElement;
  if (event.key !== '/' || isTyping || event.ctrlKey || event.metaKey || !search()) return;
  event.preventDefault();
  search()?.focus();
});
document.addEventListener('visibilitychange', () => {
  if (!document.hidden) look();
});
addEventListener('popstate', look);
look();
