// Paged lists of leases, sessions and sequences.
import { item, read } from './api.js';
import { remark } from './records.js';
import { $, command, count, duration, element, fill, plural, second, setParts, setText, utf8 } from './render.js';
import { readLease } from './resource.js';
import { readableParts, report, staleWarning } from './sections.js';
import { at, holderLink, resourceLink, sessionLink, tokenLink, view } from './view.js';

const pageSize = 25;

function showPage(section, items, next, id, cells) {
  fill(section.querySelector('table'), items, (each) => each[id], cells);
  Object.assign(section.querySelector('.first'), { hidden: !view().after, href: at({}) });
  Object.assign(section.querySelector('.next'), { hidden: !next, href: at({ after: next ?? '' }) });
}

export const showLeases = ({ leases, next }, section) => showPage(section, leases, next, 'resource',
  (l) => [resourceLink(l.resource), holderLink(l.holder), tokenLink(l.token), duration(l.remaining_ms), remark(l)]);

export const showSessions = ({ sessions, next }, section) => showPage(section, sessions, next, 'session',
  (s) => [sessionLink(s.session), holderLink(s.holder), count(s.leases.length), duration(s.remaining_ms)]);

export function showSequences({ sequences, next }, section) {
  showPage(section, sequences, next, 'name', (s) => [s.name, s.last ?? '–', s.frozen ? 'frozen' : 'active']);
  const restarts = sequences.filter((s) => s.frozen).map((s) => command('sequence start', s.name, 'VALUE'));
  const explanation = 'A frozen sequence issues nothing after a restore or a recovery, because it may have issued more '
    + 'than its last value here. Restart it at a VALUE above the highest in your own data:';
  setParts(section.querySelector('.note'), ...(restarts.length ? [explanation, ...restarts] : []));
}

// oneLease and oneSequence read a single name as a list, which is empty if nothing has that name.
export const oneLease = (holder = '') => async (name, signal) => {
  const { body, stale } = await readLease(name, signal);
  return { body: { leases: body.holder?.toLowerCase().includes(holder.toLowerCase()) ? [body] : [] }, stale };
};

export const oneSequence = (name, signal) => read(item('sequences', name), signal).then(
  ({ body, stale }) => ({ body: { sequences: [body] }, stale }),
  (error) => {
    if (error.code !== 'sequence-unknown') throw error;
    return { body: { sequences: [] }, stale: error.stale };
  });

// list returns a loader for one page of the items in a response's field. id is the field by which the items are sorted.
// The loader lists only the items that the API key may read, and that the optional function keep accepts. The optional
// function one reads a single name, for an API key that may read the name but not its prefix.
export function list(field, id, { keep, one } = {}) {
  let parts;
  return async (path, signal, section) => {
    const [route, fields] = path.split('?'), prefix = new URLSearchParams(fields).get('prefix');
    const load = () => search({ route, fields, field, id, keep, one: parts && one, section, signal }, parts ?? [prefix]);
    return load().catch(async (error) => {
      if (parts) throw error;
      parts = await readableParts(error, { prefix, names: Boolean(one) }, section, signal);
      return load();
    });
  };
}

// byteOrder returns a text that sorts as the node sorts the name.
const byteOrder = (name) => String.fromCharCode(...utf8(name));

// search fills one page of a list from each element of parts in turn. An element is a prefix of names, or a single
// name. The node examines a limited number of items per request, so a page may take several requests. The more requests
// it takes, the less often the page is refreshed.
async function search({ route, fields, field, id, keep, one, section, signal }, parts) {
  const query = new URLSearchParams(fields), progress = section.querySelector('.progress'), items = [];
  let requests = 0, stale = false;
  const result = (next) => {
    setText(progress, requests > 1 ? `This list is refreshed every ${requests} s.` : '');
    return { body: { [field]: items.slice(0, pageSize), next }, stale, pause: requests * second };
  };
  for (const part of parts) {
    const single = one && !part.endsWith('/');
    if (single && byteOrder(part) <= byteOrder(query.get('after'))) continue;
    query.set('prefix', part);
    for (let next, more = true; more; more = Boolean(next)) {
      if (!keep) query.set('limit', Math.max(1, pageSize - items.length));
      const page = await (single ? one(part, signal) : read(`${route}?${query}`, signal));
      [requests, stale, next] = [requests + 1, stale || page.stale, page.body.next];
      items.push(...page.body[field].filter(keep || Boolean));
      if (items.length > pageSize || (next && items.length === pageSize)) return result(items[pageSize - 1][id]);
      if (!next) continue;
      query.set('after', next);
      if (section.dataset.seen) continue;
      setText(progress, `Searching… reached ${next}`);
      shows[field]({ [field]: items }, section);
      report(section, stale ? staleWarning : '', stale);
    }
  }
  return result();
}

const shows = { leases: showLeases, sessions: showSessions, sequences: showSequences };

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
