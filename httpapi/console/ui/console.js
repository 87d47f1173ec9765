// Entry point: maps the URL to sections, and handles the forms. All reads use the node's local state, so they
// add nothing to the log and work without a leader.
import { hasKey, item, local, setKey, url } from './api.js';
import { readDetails, readHistory, readToken, showHistory, showLease, showSession, showToken } from './details.js';
import { dismiss } from './dialog.js';
import { follow } from './events.js';
import { hintAtAccess, hintAtSpaces } from './hints.js';
import { list, oneLease, oneSequence, showCrumbs, showLeases, showPrefixes, showSequences, showSessions } from './lists.js';
import { readCluster, showCluster, showOverview } from './overview.js';
import { readQueue, showQueue, showSlots } from './queues.js';
import { recordOf } from './records.js';
import { $, printable, setText } from './render.js';
import { hasBadSegment } from './resource.js';
import { readRuns, showRuns } from './runs.js';
import { clear, poll, run, stop } from './sections.js';
import { at, to, view } from './view.js';

// The search fields of each tab.
const filters = {
  overview: [], leases: ['prefix', 'holder', 'resource', 'token'], sessions: [], sequences: ['prefix'],
  events: ['prefix'],
};

// The tabs whose search field "prefix" filters resource names, so that switching between them keeps the prefix. The tab
// of sequences is not among them, because sequences have a separate namespace.
const resourceTabs = ['leases', 'events'];

function currentTab() {
  const fields = view();
  if (Object.hasOwn(filters, fields.tab)) return fields.tab;
  return fields.after || filters.leases.some((name) => fields[name]) ? 'leases' : 'overview';
}

function load() {
  const tab = currentTab();
  const { prefix = '', after = '', holder, token, resource, session, frozen, restored, runs } = view();
  const page = { prefix, after, ...((frozen || restored) && { limit: 1000 }) };
  // An invalid name is not looked up. The lease section explains why it is invalid.
  const name = resource && !hasBadSegment(resource) && resource;
  const loadRuns = readRuns(resource);
  const browsing = tab === 'leases' && !resource && !token;
  const leases = holder ? url('inspect/leases', { ...page, holder }) : url('leases', { ...page, ...local });
  const sessions = url('sessions', { ...page, ...local, prefix: '' });
  const sequences = url('sequences', { ...page, ...local });
  run('cluster', 'v1/cluster', poll(showCluster, readCluster));
  run('overview', tab === 'overview' && 'v1/inspect/overview', poll(showOverview));
  run('grant', item('tokens', token), poll(showToken, readToken));
  run('runs', name && to({ resource, runs }), poll(showRuns(resource, runs === 'all'), loadRuns));
  run('lease', resource, poll(showLease, readDetails));
  run('slots', item('inspect/slots', name, {}), poll(showSlots));
  run('history', item('inspect/history', name, {}), poll(showHistory(resource), readHistory(resource, loadRuns)));
  run('queue', item('queues', name), poll(showQueue, readQueue(resource)));
  run('prefixes', browsing && !holder && !restored && url('inspect/prefixes', { prefix }), poll(showPrefixes));
  run('leases', browsing && leases,
    poll(showLeases, list('leases', 'resource', { keep: restored && ((l) => l.restored && !recordOf(l)), one: oneLease(holder) })));
  run('session', item('sessions', session), poll(showSession));
  run('sessions', tab === 'sessions' && !session && sessions, poll(showSessions, list('sessions', 'session')));
  run('sequences', tab === 'sequences' && sequences,
    poll(showSequences, list('sequences', 'name', { keep: frozen && ((s) => s.frozen), one: oneSequence })));
  run('events', tab === 'events' && url('events', { prefix }), follow(prefix));
}

// refresh starts or stops polling. A hidden page does not poll, which also frees its share of the browser's six
// connections per host.
const refresh = () => (document.hidden || $('stop-refreshing').checked || $('views').hidden ? stop() : load());

function navigate() {
  const tab = currentTab(), fields = view(), { prefix = '', token, resource, session } = fields;
  // A resource that ends with a slash is meant as a prefix, because no name ends with one.
  if (resource?.endsWith('/')) return location.replace(at({ tab, prefix: resource }));
  $('stop-refreshing').checked = false;
  dismiss();
  for (const link of $('tabs').children) {
    const target = link.dataset.tab;
    const samePrefix = target === tab || (resourceTabs.includes(target) && resourceTabs.includes(tab));
    link.href = to({ tab: target, prefix: samePrefix && prefix });
    link.ariaCurrent = target === tab ? 'page' : null;
  }
  $('members').hidden = tab !== 'overview';
  $('search').hidden = !filters[tab].length;
  for (const name of filters.leases) {
    $(name).value = fields[name] ?? '';
    $(name).parentNode.hidden = !filters[tab].includes(name);
  }
  for (const filter of ['frozen', 'restored']) {
    $(`only-${filter}`).hidden = !fields[filter];
    $(`only-${filter}`).querySelector('a').href = at({ [filter]: '' });
  }
  showCrumbs(prefix);
  hintAtSpaces(filters[tab]);
  refresh();
  if (!document.querySelector('.forbidden, .narrowed')) setText($('access'), '');
  const titles = { grant: token && `Token ${token}`, lease: resource, session: session && `Session ${session}` };
  for (const [id, title = ''] of Object.entries(titles)) {
    const heading = $(id).querySelector('h2');
    if (heading.textContent === printable(title)) continue;
    setText(heading, title);
    if (title) heading.focus();
  }
}

// askAgain repeats all requests of the current view, including those that were forbidden.
function askAgain() {
  stop();
  navigate();
}

function signOut(problem) {
  clear();
  setKey('');
  dismiss();
  $('views').hidden = $('logout').hidden = true;
  $('login').hidden = false;
  setText($('login').querySelector('.problem'), problem);
  $('key').focus();
}

$('login').addEventListener('submit', (event) => {
  event.preventDefault();
  setKey($('key').value);
  $('key').value = '';
  if (!hasKey()) return signOut('An API key has only Latin letters, digits and punctuation. Check your keyboard layout.');
  $('login').hidden = true;
  $('views').hidden = $('logout').hidden = false;
  navigate();
});
$('search').addEventListener('submit', (event) => {
  event.preventDefault();
  const tab = currentTab();
  $('token').value = $('token').value.trim();
  location.hash = at({ tab, ...Object.fromEntries(filters[tab].map((name) => [name, $(name).value])) });
  askAgain();
});
$('search').addEventListener('input', ({ target }) => {
  // Clear the other field: a leftover resource or token would hide the results of the new search.
  for (const field of [$('resource'), $('token')]) if (field !== target) field.value = '';
});
addEventListener('click', ({ target }) => target.closest('a')?.href === location.href && askAgain());
$('logout').addEventListener('click', () => signOut(''));
$('stop-refreshing').addEventListener('change', refresh);
document.addEventListener('visibilitychange', refresh);
addEventListener('unauthenticated', ({ detail }) => signOut(hasKey() ? detail : ''));
addEventListener('forbidden', ({ detail: signal }) => $('search').hidden || hintAtAccess(currentTab(), signal));
addEventListener('acted', () => {
  // Resume polling after an action. A single read could miss the change, because a follower learns of it later.
  $('stop-refreshing').checked = false;
  refresh();
});
addEventListener('hashchange', navigate);
navigate();
