// Revocation and leadership transfer. The node enforces the permissions; buttons only reflect them.
import { item, noResponse, read, request } from './api.js';
import { confirmAction, dismiss, notify } from './dialog.js';
import { recordOf, statement } from './records.js';
import { $, duration, element, plural, printable, second, utc } from './render.js';
import { readResource } from './resource.js';
import { staleWarning } from './sections.js';

async function send(path, options) {
  const response = await request(path, { ...options, signal: AbortSignal.timeout(30 * second) });
  return response.json().catch(noResponse);
}

// endedError returns the error for a revocation whose target has already ended. what is the kind of target, such as
// 'lease'. The message also says who holds the resource now, according to the leader.
async function endedError(what, resource, token) {
  const now = await send(item('leases', resource, {}), {}).then(
    (lease) => `, and ${printable(lease.holder)} now holds ${printable(resource)} with token ${lease.token}`,
    (error) => (error.code === 'not-held' ? `, and nobody holds ${printable(resource)} now` : ''));
  return Object.assign(new Error(`The ${what} with token ${token} has already ended${now}`), { final: true });
}

// sendRevocation revokes the lease with the given token, or ends its minimum hold. The parameter what names the kind of
// target, such as 'lease', for an error's message.
async function sendRevocation(what, resource, token, reason) {
  try {
    await send(item('leases', resource, { force: true, token, ...(reason && { reason }) }), { method: 'DELETE' });
  } catch (error) {
    throw error.code === 'lease-lost' ? await endedError(what, resource, token) : error;
  }
}

// askLeader returns a grant as the leader knows it.
const askLeader = (token) => send(item('tokens', token, {}), {});

const rerun = 'so a scheduled job can run twice in this period';

const delayNote = (ms) => ` Afterwards, nobody can acquire it for ${duration(ms)}, because its lock delay cannot be revoked.`;

const alreadyEnded = (grant) => notify(`At ${utc()}, the lease with ${grant} had already ended, so no request was sent.`);

// describe returns the parts of a dialog that name a grant's resources.
function describe(resource, { token, resources = [resource] }) {
  const several = resources.length > 1;
  return {
    what: several ? plural(resources.length, 'resource') : printable(resource),
    affected: several ? resources : [],
    grant: `token ${token} of ${resources.map(printable).join(', ')}`,
  };
}

// revoke opens the dialog that revokes a token. The request names the token that the user saw, so it cannot hit a later
// holder. revoke first looks up everything that the revocation would end.
export async function revoke(resource, token) {
  const signal = dismiss();
  let grant, taken;
  try {
    grant = await read(item('tokens', token), signal);
    taken = await readResource(resource, signal);
  } catch (error) {
    if (!signal.aborted) notify(`Token ${token} was not revoked, because it could not be read. ${error.message}.`);
    return;
  }
  const warning = grant.stale || taken.stale ? staleWarning : '';
  const lease = taken.body, record = lease.token === token && recordOf(lease);
  const fields = { ...grant.body, delay: lease.taken.token === token && lease.taken.lock_delay_ms };
  if (record) confirmRemoval(record, lease, warning);
  else if (fields.state === 'current') confirmRevocation(resource, fields, warning);
  else offerEndOfHold(resource, fields, warning);
}

// confirmRemoval asks whether to revoke a record, which is a lease that stores a fact, such as a job's success. No
// running process holds a record, so the dialog describes the fact instead of a holder.
function confirmRemoval(record, lease, warning) {
  const { run, label, removal } = record, job = printable(record.job);
  const what = run ? `the record of the run ${run} of ${job}` : `${label} on ${job}`;
  const sentence = statement(record, lease).map((part) => part.textContent ?? part).join('');
  $('reason').value = '';
  confirmAction({
    question: run ? `Allow a rerun of ${run} of ${job}?` : `Remove ${what}?`,
    consequence: `${sentence} ${removal}`,
    warning, verb: run ? 'Allow a rerun' : 'Revoke', subject: `Removing ${what}`, field: 'reason',
    async act(reason) {
      await sendRevocation('record', lease.resource, lease.token, reason);
      notify(`Removed ${what} at ${utc()}. ${removal}`);
    },
  });
}

function confirmRevocation(resource, { min_hold_remaining_ms: hold, ...fields }, warning) {
  const { holder, token, restored, delay } = fields, { what, affected, grant } = describe(resource, fields);
  $('reason').value = '';
  confirmAction({
    question: `Revoke ${what}${hold ? ', and end its minimum hold' : ''}?`,
    consequence: `${printable(holder)} loses ${affected.length ? 'all of these, which' : 'the lease that'} it holds `
      + `with token ${token}. `
      + (restored ? 'The lease is from before a restore, and its holder may still be working. It' : 'Its process keeps running, and')
      + ' can write until a guard sees a newer token.'
      + (hold ? ` The minimum hold, which has ${duration(hold)} left, ends too, ${rerun}.` : '')
      + (delay ? delayNote(delay) : ''),
    affected, warning, verb: 'Revoke', subject: `Revoking ${grant}`, field: 'reason',
    async act(reason, isOpen) {
      // If the lease has a minimum hold, first ask the leader whether the lease is still current. Revoking a lease that
      // has ended meanwhile would still succeed, and would end its minimum hold. The user has not agreed to end only
      // the hold.
      if (hold) {
        const now = await askLeader(token).catch((error) => { throw Object.assign(error, { unsent: true }); });
        // Any end of a lease other than a release starts the lock delay. Use the whole delay as an upper bound for what
        // is left of it.
        const left = { ...now, delay: now.state !== 'released' && delay };
        if (now.state !== 'current' && !now.min_hold_remaining_ms) throw await endedError('lease', resource, token);
        if (now.state !== 'current') return isOpen() ? offerEndOfHold(resource, left) : alreadyEnded(grant);
      }
      await sendRevocation('lease', resource, token, reason);
      if (!hold) return notify(`Revoked ${grant} at ${utc()}.`);
      const { state } = await askLeader(token).catch(() => ({}));
      notify(state === 'revoked' ? `Revoked ${grant}, and ended its minimum hold, at ${utc()}.`
        : `Ended the minimum hold of ${grant} at ${utc()}. Its lease ${state ? 'had already' : 'has also'} ended.`);
    },
  });
}

// offerEndOfHold asks whether to end the minimum hold of a lease that has ended, if any of the hold is left.
function offerEndOfHold(resource, { min_hold_remaining_ms: hold, ...fields }, warning) {
  const { what, affected, grant } = describe(resource, fields);
  if (!hold) return alreadyEnded(grant);
  const restored = fields.state === 'restored';
  confirmAction({
    question: `The lease has ended. End the minimum hold on ${what}?`,
    consequence: `The minimum hold of token ${fields.token} has ${duration(hold)} left. Ending it lets the next holder `
      + `start, ${rerun}.${restored ? ' A restore ended the last lease, so its holder may still be working.' : ''}`
      + (fields.delay ? delayNote(fields.delay) : ''),
    affected, warning, verb: 'End the hold', subject: `Ending the minimum hold of ${grant}`,
    async act() {
      await sendRevocation('minimum hold', resource, fields.token);
      notify(`Ended the minimum hold of ${grant} at ${utc()}.`);
    },
  });
}

// transfer opens the dialog that transfers leadership. The notice of success stays for as long as the callback leads
// returns true for the new leader.
export function transfer(leader, followers, leads) {
  $('target').replaceChildren(...followers.map((n) => element('option', n.id)));
  confirmAction({
    question: `Transfer leadership from ${leader}?`,
    consequence: 'Requests pause briefly. Holders keep their leases.',
    verb: 'Transfer', subject: `Transferring leadership from ${leader}`, field: 'target',
    async act(node) {
      const headers = { 'Content-Type': 'application/json' };
      const result = await send('v1/cluster/leader', { method: 'POST', headers, body: JSON.stringify({ node }) });
      notify(`Transferred leadership to ${result.leader} at ${utc()}.`, () => leads(result.leader));
    },
  });
}
