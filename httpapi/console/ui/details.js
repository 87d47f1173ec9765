// The pages of one resource, one token and one session.
import { revoke } from './actions.js';
import { item, read } from './api.js';
import { timeline } from './charts.js';
import { absence, lifetime, recordOf, remark, statement } from './records.js';
import {
  $, command, count, dateTime, duration, ending, facts, fill, heldFor, maxRows, second, setParts, setText, truncation, vacancy,
} from './render.js';
import { readLease, readResource } from './resource.js';
import { creditRuns } from './runs.js';
import { holderLink, resourceLink, tokenLink } from './view.js';

const free = vacancy(), inMinHold = vacancy('min-hold'), inLockDelay = vacancy('lock_delay');
const resourcesPerSecond = 4;

const restoredNote = 'This lease is from before a restore, so it cannot be renewed. Its holder may still be working. ';

// wholeTime says how long a resource stays unavailable, if there are several causes among its lease, minimum hold and
// lock delay. Otherwise it returns ''.
function wholeTime({ state, taken: { remaining_ms: whole, min_hold_ms: hold, lock_delay_ms: delay } }) {
  if (state) {
    return hold && delay ? `Nobody can acquire it for ${duration(whole)}: its minimum hold has ${duration(hold)} left, `
      + `and its lock delay ${duration(delay)}.` : '';
  }
  const causes = [
    hold && `its minimum hold has ${duration(hold)} left`, delay && `a lock delay of ${duration(delay)} follows the lease`,
  ].filter(Boolean);
  return causes.length ? `If the lease runs out, the resource is taken for ${duration(whole)} from now: ${causes.join(', and ')}.` : '';
}

// explain says what keeps a resource from its next holder, and what an operator can do about it.
function explain({ resource, state, token, ended_token, restored, taken }) {
  const revocation = command(`revoke --token ${token ?? ended_token}`, resource);
  if (state === inLockDelay) {
    return ['Its last lease ended without a release, so nobody can acquire it until the delay is over. '
      + 'A lock delay cannot be revoked.'];
  }
  if (state === inMinHold) {
    return ['Nobody can acquire it until the minimum hold ends, and any lock delay too. '
      + 'To end the hold now, on all resources that it covers:', revocation];
  }
  if (restored) {
    return [`${restoredNote}If you know that it has stopped, end the lease${taken.min_hold_ms ? ' and its minimum hold' : ''}, `
      + 'on all resources that it covers:', revocation];
  }
  return [];
}

// readDetails is like readResource, with one addition for a free resource that is named like the record of a job's run.
// For such a resource, body.last is its latest grant.
export async function readDetails(resource, signal) {
  const { body, stale } = await readResource(resource, signal);
  if (body.state !== free || !recordOf(body)) return { body, stale };
  const history = await read(item('inspect/history', resource, {}), signal);
  return { body: { ...body, last: history.body.grants[0] }, stale: stale || history.stale };
}

export function showLease(lease, section) {
  const { state, holder, token, ended_token, ttl_ms, session, metadataText, lock_delay_ms, granted_at, taken } = lease;
  const record = (!state || state === free) && recordOf(lease), note = section.querySelector('.note');
  section.classList.toggle('free', state === free);
  section.classList.toggle('record', Boolean(record));
  if (record) {
    setParts($('summary'), ...(state ? absence(record, lease.last) : statement(record, lease)));
    facts({ token, metadata: metadataText }, section);
    return setText(note, state ? '' : lifetime(record, lease));
  }
  setText($('summary'), wholeTime(lease));
  const remaining_ms = (state && taken.remaining_ms) || lease.remaining_ms;
  facts({
    state: state ?? 'held', holder, token, ttl_ms, remaining_ms, ended_token, session, metadata: metadataText, lock_delay_ms,
    granted_at,
  }, section);
  setParts(note, ...explain(lease));
}

// readToken reads a token, and the current state of each of its resources. A token with many resources is refreshed
// less often.
export async function readToken(path, signal) {
  const grant = await read(path, signal), { resources = [] } = grant.body;
  const leases = await Promise.all(resources.map((resource) => readResource(resource, signal)));
  return {
    body: { ...grant.body, resources: resources.map((resource, i) => ({ ...leases[i].body, resource })) },
    stale: [grant, ...leases].some((result) => result.stale),
    pause: Math.max(1, resources.length / resourcesPerSecond) * second,
  };
}

export function showToken({ token, resources, restored, ...fields }, section) {
  facts(fields, section);
  const own = resources.find((l) => l.token === token), record = own && recordOf(own), note = section.querySelector('.note');
  if (record) setParts(note, ...statement(record, own), ` ${lifetime(record, own)}`);
  else if (fields.state !== 'forgotten') setText(note, restored ? restoredNote.trim() : '');
  else setText(note, 'This token is not in the history, so its resource is unknown. Enter the one that the guard named.');
  fill($('successors'), resources, (l) => l.resource, (l) => [
    resourceLink(l.resource), l.state ?? holderLink(l.holder), l.token ? tokenLink(l.token) : '',
    l.remaining_ms === undefined ? '' : duration(l.taken.remaining_ms ?? l.remaining_ms), l.token ? remark(l) : '',
  ]);
}

// readHistory returns a loader for a resource's past grants, and for the successful runs of the job with that name.
// Some leases protect no work, but record a fact such as a successful run. For such a lease, the loader also sets
// body.record to the description that recordOf returns.
export const readHistory = (resource, loadRuns) => async (path, signal) => {
  const history = await read(path, signal), recorded = await loadRuns(path, signal);
  const record = resource.includes('/.') && recordOf((await readLease(resource, signal)).body);
  return { ...history, body: { ...history.body, runs: recorded.body.runs, record }, pause: recorded.pause };
};

export const showHistory = (resource) => ({ grants, runs, record, now, may_revoke }, section) => {
  creditRuns(grants, runs);
  for (const g of grants) {
    g.start = Date.parse(g.granted_at);
    g.length = heldFor(g, now);
    if (runs.length) g.result = g.run ? `${g.run} succeeded` : 'none recorded';
  }
  section.classList.toggle('job', runs.length > 0);
  setText(section.querySelector('h2'), record ? 'History' : 'Holders');
  timeline(record ? [] : grants, Date.parse(now));
  fill(section.querySelector('table'), grants, (g) => g.token, (g) => [
    holderLink(g.holder), tokenLink(g.token), dateTime(g.granted_at), duration(g.length), ending(g), g.result ?? '',
  ]);
  const current = grants.find((g) => g.state === 'current'), hold = current?.min_hold_remaining_ms;
  setText($('hold'), hold && `This lease has a minimum hold for another ${duration(hold)}, which outlasts a release. `
    + 'Revoking the lease ends the hold too.');
  const target = current ?? grants.find((g) => g.min_hold_remaining_ms);
  const verb = record?.run ? 'Allow a rerun…' : 'Revoke…';
  setText($('revoke'), current || !target ? verb : 'End the hold…');
  $('revoke').disabled = !target || !may_revoke;
  $('revoke').title = may_revoke ? '' : 'Requires the operate permission for this resource';
  $('revoke').onclick = () => revoke(resource, target.token);
};

export function showSession({ holder, ttl_ms, remaining_ms, leases }, section) {
  facts({ holder, ttl_ms, remaining_ms, leases: count(leases.length) + truncation(leases) }, section);
  fill($('held'), leases.slice(0, maxRows), (l) => l.resource, (l) => [resourceLink(l.resource), tokenLink(l.token)]);
}
