// The pages of one resource, one token and one session.
import { revoke } from './actions.js';
import { item, read } from './api.js';
import { timeline } from './charts.js';
import {
  $, command, count, dateTime, duration, facts, fill, maxRows, outcome, second, setParts, setText, truncation, vacancy,
} from './render.js';
import { holderLink, resourceLink, tokenLink } from './view.js';

const free = vacancy(), inMinHold = vacancy('min-hold'), inLockDelay = vacancy('lock_delay');
const lookupsPerSecond = 8;

// readLease treats a resource without a lease as a result, so that its last holder does not stay on the page.
export const readLease = (path, signal) => read(path, signal).catch((error) => {
  if (error.code !== 'not-held') throw error;
  const { reason, remaining_ms, current_token } = error.problem;
  return { body: { state: vacancy(reason), remaining_ms, ended_token: current_token }, stale: error.stale };
});

// explain says what keeps a resource from its next holder, and what an operator can do about it.
function explain(resource, { state, session, token, ended_token }) {
  const revocation = command(`revoke --token ${token ?? ended_token}`, resource);
  if (state === inLockDelay) {
    return ['Its last lease ended without a release, so nobody can acquire it until the delay is over. '
      + 'A lock delay cannot be revoked.'];
  }
  if (state === inMinHold) {
    return ['Nobody can acquire it until the minimum hold ends, and any lock delay too. '
      + 'To end the hold now, on all resources that it covers:', revocation];
  }
  if (state === free || session) return [];
  // The node cannot tell a reservation from another lease.
  return ['If nobody renews this lease, it may be a reservation, which keeps the resource for a queued job until that '
    + 'starts or the TTL ends. If the job is lost, end the lease, on all resources that it covers:', revocation];
}

export const showLease = (resource) => (lease, section) => {
  facts({ ...lease, resource: undefined }, section);
  setParts(section.querySelector('.note'), ...explain(resource, lease));
  section.classList.toggle('free', lease.state === free);
};

// readToken also reads the current lease of each of the token's resources. Many are refreshed less often.
export async function readToken(path, signal) {
  const grant = await read(path, signal), { resources = [] } = grant.body;
  const leases = await Promise.all(resources.map((resource) => readLease(item('leases', resource), signal)));
  return {
    body: { ...grant.body, resources: resources.map((resource, i) => ({ resource, ...leases[i].body })) },
    stale: [grant, ...leases].some((result) => result.stale),
    pause: Math.max(1, resources.length / lookupsPerSecond) * second,
  };
}

export function showToken({ token, resources, ...fields }, section) {
  facts(fields, section);
  setText(section.querySelector('.note'), fields.state === 'forgotten'
    ? 'This token is not in the history, so its resource is unknown. Enter the one that the guard named.' : '');
  fill($('successors'), resources, (l) => l.resource, (l) => [
    resourceLink(l.resource), l.state ?? holderLink(l.holder), l.token ? tokenLink(l.token) : '',
    l.remaining_ms === undefined ? '' : duration(l.remaining_ms),
  ]);
}

export const showHistory = (resource) => ({ grants, now, may_revoke }, section) => {
  for (const g of grants) {
    g.start = Date.parse(g.granted_at);
    g.end = Math.max(g.start, Date.parse(g.ended_at ?? now)); // the nodes' clocks can differ
  }
  timeline(grants, Date.parse(now));
  fill(section.querySelector('table'), grants, (g) => g.token, (g) => [
    holderLink(g.holder), tokenLink(g.token), dateTime(g.granted_at), duration(g.end - g.start),
    outcome(g.state) + (g.revoked_by ? ` by ${g.revoked_by}` : '') + (g.note ? `: ${g.note}` : ''),
  ]);
  const current = grants.find((g) => g.state === 'current'), hold = current?.min_hold_remaining_ms;
  setText($('hold'), hold && `This lease has a minimum hold for another ${duration(hold)}, which outlasts a release. `
    + 'Revoking the lease ends the hold too.');
  const target = current ?? grants.find((g) => g.min_hold_remaining_ms);
  setText($('revoke'), current || !target ? 'Revoke…' : 'End the hold…');
  $('revoke').disabled = !target || !may_revoke;
  $('revoke').title = may_revoke ? '' : 'Requires the operate permission for this resource';
  $('revoke').onclick = () => revoke(resource, target.token);
};

export function showSession({ holder, ttl_ms, remaining_ms, leases }, section) {
  facts({ holder, ttl_ms, remaining_ms, leases: count(leases.length) + truncation(leases) }, section);
  fill($('held'), leases.slice(0, maxRows), (l) => l.resource, (l) => [resourceLink(l.resource), tokenLink(l.token)]);
}
