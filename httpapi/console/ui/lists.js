// Paged lists of leases, sessions and sequences.
import { read } from './api.js';
import { $, command, count, duration, element, fill, plural, second, setParts, setText } from './render.js';
import { report, staleWarning } from './sections.js';
import { at, holderLink, resourceLink, sessionLink, tokenLink, view } from './view.js';

export const pageSize = 25;

function showPage(section, items, next, id, cells) {
  fill(section.querySelector('table'), items, (item) => item[id], cells);
  Object.assign(section.querySelector('.first'), { hidden: !view().after, href: at({}) });
  Object.assign(section.querySelector('.next'), { hidden: !next, href: at({ after: next ?? '' }) });
}

export const showLeases = ({ leases, next }, section) => showPage(section, leases, next, 'resource',
  (l) => [resourceLink(l.resource), holderLink(l.holder), tokenLink(l.token), duration(l.remaining_ms)]);

export const showSessions = ({ sessions, next }, section) => showPage(section, sessions, next, 'session',
  (s) => [sessionLink(s.session), holderLink(s.holder), count(s.leases.length), duration(s.remaining_ms)]);

export function showSequences({ sequences, next }, section) {
  showPage(section, sequences, next, 'name', (s) => [s.name, s.last ?? '–', s.frozen ? 'frozen' : 'active']);
  const restarts = sequences.filter((s) => s.frozen).map((s) => command('sequence start', s.name, 'VALUE'));
  const explanation = 'A frozen sequence issues nothing after a restore or a recovery, because it may have issued more '
    + 'than its last value here. Restart it at a VALUE above the highest in your own data:';
  setParts(section.querySelector('.note'), ...(restarts.length ? [explanation, ...restarts] : []));
}

// search loads one page of a search by holder. Each request examines a limited number of leases, so it may
// take several. A long search is refreshed less often.
export async function search(path, signal) {
  const [route, fields] = path.split('?'), query = new URLSearchParams(fields), leases = [];
  for (let requests = 1, stale = false; ; requests++) {
    const page = await read(`${route}?${query}`, signal), { leases: found, next } = page.body;
    stale ||= page.stale;
    leases.push(...found);
    if (!next || leases.length === pageSize) {
      setText($('progress'), requests > 1 ? `This search is refreshed every ${requests} s.` : '');
      return { body: { leases, next }, stale, pause: requests * second };
    }
    if (!$('leases').dataset.seen) {
      setText($('progress'), `Searching… reached ${next}`);
      showLeases({ leases }, $('leases'));
      report($('leases'), stale ? staleWarning : '', stale);
    }
    query.set('after', next);
    query.set('limit', pageSize - leases.length);
  }
}

export function showCrumbs(prefix) {
  const links = [...prefix.matchAll(/[^/]+\/?/g)].map(({ 0: segment, index }) =>
    element('a', segment, { href: at({ prefix: prefix.slice(0, index) + segment }) }));
  $('crumbs').replaceChildren(element('a', 'All', { href: at({ tab: 'leases', prefix: '' }) }), ...links);
}

export function showPrefixes({ leases, prefixes, truncated }, section) {
  const hint = truncated ? '; enter a longer prefix to find further groups' : '';
  setText(section.querySelector('small'), plural(leases, 'lease') + hint);
  fill(section.querySelector('table'), prefixes, (p) => p.prefix,
    (p) => [[p.prefix, at({ prefix: p.prefix })], count(p.leases)]);
}
