// Chooses the page by the address, loads and shows it, and keeps it up to date.

import { h, name, update } from './dom.js';
import { addressQuery, api, settings } from './api.js';
import { clock } from './format.js';
import { keyList, listenToKeys } from './keys.js';
import { Live } from './live.js';
import { linkTo, stateOf, titleOf, unsettled } from './deviations.js';
import { possibleMark, possibleTitle } from './doubts.js';
import { showNamespaces } from './namespaces.js';
import { instanceLink, link, sentence } from './parts.js';
import { ruleMark } from './rules.js';
import { identify, maySeeCluster, otherNamespace, shareSession, signInForm } from './session.js';
import { isPossible } from './unchecked.js';
import * as overview from './pages/overview.js';
import * as specifications from './pages/specifications.js';
import * as specification from './pages/specification.js';
import * as deviation from './pages/deviation.js';
import * as affected from './pages/affected.js';
import * as instances from './pages/instances.js';
import * as instance from './pages/instance.js';
import * as cluster from './pages/cluster.js';

const byId = id => document.getElementById(id);
const main = byId('main'), find = byId('query');

/** @type {(address: string) => string} */
const pathOf = address => address.slice(2).split('?')[0];

// where returns the page of the address with its path and query.
function where() {
  const path = pathOf(location.hash);
  const params = { path: path.split('/').filter(Boolean).map(decodeURIComponent), query: addressQuery() };
  const [first, second, third] = params.path;
  if (first === 'deviations' && third === 'instances') return { page: affected, params, tab: 'overview' };
  const page = first === 'specifications' ? ['deviation', 'rule'].includes(third) ? deviation : second ? specification : specifications
    : first === 'deviations' && second ? deviation : first === 'instances' ? second ? instance : instances : first === 'cluster' ? cluster : overview;
  return { page, params, tab: page !== deviation && ['specifications', 'instances', 'cluster'].includes(first) ? first : 'overview' };
}

let shown = '', data = null, loading = null, dirty = false, loadedAt = 0, followed = settings.namespace;

// Numbers that change although nothing happens.
const restless = new Set(['clock_offset', 'free_bytes', 'free_inodes', 'applied_index', 'commit_index', 'lag', 'index', 'age_nanos', 'reads', 'examined']);
const essence = value => JSON.stringify(value, (key, v) => restless.has(key) ? undefined : v);

// What makes no reports, such as steps that are right, is asked for from time to time: less and less often while the
// answers stay the same.
const soonest = 5000, latest = 30000;
let pause = soonest, working = false, urgent = false;
let took = 0; // how long the last answer took: what is much work for the server is asked for less often
let refused = null; // an address that the server will not answer however often it is asked

// show draws the data that the page has.
function show() {
  const { page, params } = where();
  const next = h('div', null, page.view(data, params));
  const focused = document.activeElement;
  update(main, next);
  if (focused !== document.activeElement) focused.focus({ preventScroll: true }); // its line has moved
  const title = typeof page.title === 'function' ? page.title(params, data) : page.title;
  document.title = `${title} · Spex`;
  byId('cluster').textContent = cluster.latest.status?.cluster_name || '';
}

const trouble = (...text) => {
  const el = byId('trouble');
  el.hidden = !text.length;
  const line = h('span', null, text);
  // Each attempt repeats the same trouble. A new line would lose the focus and a click that is under way.
  if (!line.isEqualNode(el.firstChild)) el.replaceChildren(line);
};

// load asks for the data of the page again. What is on the page stays until the answer is there.
async function load() {
  const { page, params, tab } = where(), address = location.hash;
  loading?.abort();
  const mine = loading = new AbortController();
  const fresh = address !== shown || !data;
  dirty = urgent = false;
  working = true;
  if (followed !== settings.namespace) {
    followed = settings.namespace;
    byId('notice').hidden = true;
    main.replaceChildren();
    live.forget();
  }
  for (const a of document.querySelectorAll('nav a')) a.toggleAttribute('aria-current', a.dataset.page === tab);
  for (const a of document.querySelectorAll('header a')) a.setAttribute('href', link(!a.dataset.page || a.dataset.page === 'overview' ? [] : [a.dataset.page]));
  const began = Date.now();
  const slow = setTimeout(() => { if (fresh) main.classList.add('loading'); }, 150);
  try {
    await identify(mine.signal);
    // A link to one thing keeps its namespace, since the same name means something else in another.
    const ns = !params.query.ns && params.path.length < 2 && await otherNamespace();
    if (mine.signal.aborted) return;
    if (ns) return location.replace(link(params.path, { ns, ...params.query }));
    showNamespaces(fresh);
    document.querySelector('nav [data-page=cluster]').hidden = !maySeeCluster();
    if (!data && page !== overview) cluster.latest.ask(); // for the name in the header
    live.admit(true);
    const got = await page.load(params, mine.signal);
    if (mine.signal.aborted) return;
    pause = fresh || essence(got) !== essence(data) ? soonest : Math.min(latest, 2 * pause);
    data = got;
    loadedAt = Date.now();
    took = loadedAt - began;
    refused = null;
    if (fresh && pathOf(address) !== pathOf(shown)) {
      main.replaceChildren();
      scrollTo(0, 0);
    }
    shown = address;
    trouble();
    document.body.classList.remove('signed-out');
    main.classList.remove('stale');
    show();
    if (fresh && params.query.step) byId(`step-${params.query.step}`)?.scrollIntoView({ block: 'center' });
  } catch (problem) {
    if (mine.signal.aborted) return;
    const sameList = page === overview && pathOf(address) === pathOf(shown); // somebody may be typing a search
    if (address !== shown && !sameList) main.replaceChildren();
    if (problem.status === 404 && fresh) {
      shown = address;
      data = null;
      loadedAt = Date.now();
      const absent = h('section.empty', null, h('h1', null, 'Not found'), h('p', null, name(sentence(problem.message))), h('p', null, h('a', { href: link([]) }, 'To the deviations')));
      update(main, h('div', absent));
    } else if (problem.status === 401 || problem.status === 403) {
      refused = address;
      askForToken(problem);
    } else if (problem.status === 400) {
      shown = refused = address;
      main.replaceChildren(h('section.empty', null, h('h1', null, 'This cannot be answered'), h('p', null, name(sentence(problem.message))),
        h('p', null, h('a', { href: link(params.path.slice(0, 1)) }, 'Begin anew'))));
    } else {
      lost(problem, fresh);
      again(mine);
    }
    if (!(problem.status >= 0)) throw problem; // a fault of this page, for the console of the browser
  } finally {
    clearTimeout(slow);
    if (loading === mine) {
      main.classList.remove('loading');
      working = false;
    }
  }
}

/**
 * Replaces the page by the sign-in. The address stays, and leads to the page afterwards.
 * @type {(problem: {status: number, message: string}) => void}
 */
function askForToken({ status, message }) {
  const title = status === 401 ? 'Sign in' : 'Your token may not read this';
  const form = signInForm(status === 401 && !settings.token ? '' : sentence(message));
  const help = h('p.quiet', 'An administrator makes a token with ', h('code', 'spex token create'), '.');
  data = null;
  live.admit(false);
  document.body.classList.toggle('signed-out', status === 401);
  trouble();
  byId('notice').hidden = true;
  document.title = `${title} · Spex`;
  main.classList.remove('stale');
  main.replaceChildren(h('section.entrance', h('h1', title), form, help));
  form.elements.token.focus();
}

// lost says what the page waits for, how old its numbers are, and where else it can be had.
function lost(problem, fresh) {
  const silent = problem.status === 0, elsewhere = silent ? cluster.others() : [];
  main.classList.add('stale');
  trouble(h('b', null, silent ? 'This server does not answer.' : 'The cluster cannot answer.'), silent ? ' ' : [' ', name(sentence(problem.message)), ' '],
    loadedAt && !fresh && shown === location.hash ? `You see the state of ${clock(loadedAt)}. ` : '', 'The page goes on by itself as soon as it can.',
    elsewhere.length ? [' Go on with ', elsewhere.slice(0, 5).map(([server, address], i) => [i ? ', ' : '', h('a', { href: address + location.hash }, name(server))]), '.'] : silent ? ' Any other server of the cluster has the same page.' : '');
}

// again tries once more in a while, unless another page was asked for. A hidden page waits until somebody looks.
function again(mine) {
  setTimeout(() => {
    if (loading !== mine) return;
    if (document.hidden) dirty = true; else load();
  }, 2000);
}

const live = new Live(list => {
  if (list.some(r => r.kind !== 'REPORT_KIND_INITIALISED')) asking ||= setTimeout(notice, Math.max(0, askedAt + 5000 - Date.now()));
  noticeWithdrawal(list);
  dirty = true;
}, state => {
  if (state === 'waiting') dirty = urgent = true; // perhaps the server is lost: ask it
  const button = byId('live');
  const [text, title] = { live: ['● live', 'The page follows what happens. Press to pause.'], paused: ['‖ paused', 'Press to go on.'], waiting: ['○ waits', 'The stream of news is broken. The page tries again.'] }[state];
  if (button.textContent !== text) Object.assign(button, { textContent: text, title });
});

// News is asked for at most every two seconds, and not while somebody chooses a row.
setInterval(() => {
  const busy = main.querySelector('tr:hover, li:hover') && Date.now() - loadedAt < 10000;
  if (dirty && !working && !document.hidden && (urgent || !busy) && refused !== location.hash && Date.now() - loadedAt > Math.max(2000, 10 * took)) load();
}, 500);
setInterval(() => { if (!document.hidden && live.wanted && Date.now() - loadedAt > pause) dirty = true; }, 1000);

const noticed = new Set(), opened = Date.now();
let closing = 0, asking = 0, askedAt = 0, announced = '';

// notice points to a deviation that is new or back, or else to a possible deviation that has just happened, unless the page shows it.
// A flood of reports must not become one of requests.
async function notice() {
  asking = 0;
  const { page, params } = where(), namespace = settings.namespace;
  if (document.hidden || page === overview && Object.keys(params.query).every(key => key === 'ns')) return;
  askedAt = Date.now();
  const found = await api.deviations({ only_list: true, states: unsettled, order: 'DEVIATION_ORDER_NEWEST', limit: 20 }).catch(() => null);
  const keyOf = d => `${namespace} ${d.id} ${d.triage?.time}`, recent = Math.max(opened, Date.now() - 15000);
  const fresh = (found?.list || []).filter(d => !noticed.has(keyOf(d)) && Date.parse(d.state === 'back' ? d.last_stored_time : d.first_time) > recent);
  if (noticed.size >= 1000) noticed.clear();
  for (const d of fresh) noticed.add(keyOf(d));
  const news = fresh.find(d => d.id !== data?.d?.id);
  if (namespace !== settings.namespace) return;
  if (news) {
    announced = news.id;
    announce(linkTo(news), stateOf(news), ' ', name(news.spec), ': ', titleOf(news));
    return;
  }
  const isNews = b => !b.note && !noticed.has(keyOf(b)) && Date.parse(b.last_time) > recent && b.id !== data?.spot?.id;
  const line = found?.blind_spots.filter(isPossible).find(isNews);
  if (!line) return;
  noticed.add(keyOf(line));
  announce(linkTo(line), possibleMark(), ' ', name(line.spec), ': ', possibleTitle(line.possible));
}

// noticeWithdrawal tells of a withdrawal that changes what the page or the notice shows. It does so once for each deviation.
function noticeWithdrawal(reports) {
  const shown = new Set([announced, data?.d?.id, ...(data?.list || []).map(d => d.id)].filter(Boolean));
  const keyOf = r => `withdrawn ${r.namespace} ${r.deviation_id}`;
  const r = reports.find(r => r.kind === 'REPORT_KIND_WITHDRAWN' && !noticed.has(keyOf(r)) && (shown.has(r.deviation_id) || r.instance === data?.instance?.id));
  if (!r) return;
  noticed.add(keyOf(r));
  announce(instanceLink(r.instance, r.seq), ruleMark('withdrawn'), ' ', name(r.explanation));
}

// announce shows a notice with a link for a while.
function announce(href, ...text) {
  const box = byId('notice'), close = () => { box.hidden = true; };
  box.hidden = false;
  clearTimeout(closing);
  closing = setTimeout(close, 30000);
  box.replaceChildren(...text, ' ',
    h('a', { href, onclick: close }, 'Look'), h('button.plain', { type: 'button', 'aria-label': 'Close', onclick: close }, '✕'));
}

function openSettings() {
  const theme = h('select', { name: 'theme', autofocus: true, onchange: () => setTheme(theme.value) },
    ['auto', 'light', 'dark'].map(t => h('option', { selected: t === (document.documentElement.dataset.theme || 'auto') }, t)));
  byId('dialog').replaceChildren(h('h2', 'Settings'), h('label', h('span', 'Colours'), theme), signInForm(),
    h('h2', 'Keys'), keyList(), h('form', { method: 'dialog' }, h('button', 'Done')));
  byId('dialog').showModal();
}

function setTheme(theme) {
  if (theme === 'auto') delete document.documentElement.dataset.theme;
  else document.documentElement.dataset.theme = theme;
  localStorage.setItem('spex-theme', theme);
}

document.querySelector('.skip').onclick = e => {
  e.preventDefault(); // the address holds the view
  main.focus();
};
byId('menu').onclick = openSettings;
byId('live').onclick = () => live.toggle();
byId('find').onsubmit = e => {
  e.preventDefault();
  const text = find.value.trim();
  if (!text) return;
  find.blur();
  api.instances({ id_prefix: text, where: `id == ${JSON.stringify(text)}`, page_size: 1 }).then(r => r.instances.length, () => 0).then(exact => {
    location.hash = (exact ? instanceLink(text) : link(['instances'], { q: text })).slice(1);
  });
};

listenToKeys();
shareSession(byId('sign-out'));
addEventListener('hashchange', load);
addEventListener('spex:again', load);
addEventListener('spex:show', () => { if (data && shown === location.hash) show(); });
document.addEventListener('visibilitychange', () => { if (!document.hidden) dirty = true; });
setTheme(localStorage.getItem('spex-theme') || 'auto');
load();
