// Reads what keeps a resource unavailable: its lease, or the minimum hold or lock delay of a lease that has ended.
import { item, read } from './api.js';
import { vacancy } from './render.js';

// hasBadSegment reports whether a name has a segment that is empty, "." or "..". A browser or a proxy would normalize
// such a path, and so ask about another resource.
export const hasBadSegment = (name) => name.split('/').some((segment) => ['', '.', '..'].includes(segment));

// readLease reads a resource's lease. A resource without a lease is a result and not an error, so that the last holder
// does not stay on the page.
export const readLease = (resource, signal) => read(item('leases', resource), signal).catch((error) => {
  if (error.code !== 'not-held') throw error;
  const { reason, remaining_ms, current_token } = error.problem;
  return { body: { resource, state: vacancy(reason), remaining_ms, ended_token: current_token }, stale: error.stale };
});

// readResource reads a resource's lease, and adds the field taken. That field says how long the lease, its minimum hold
// and its lock delay keep the resource from its next holder. It is empty if the resource is free, or has just changed
// hands.
export async function readResource(resource, signal) {
  if (hasBadSegment(resource)) throw new Error('A name must not have an empty segment, or the segment “.” or “..”');
  const { body, stale } = await readLease(resource, signal), token = body.token ?? body.ended_token;
  const history = token && await read(item('inspect/history', resource, { grants: false }), signal);
  const taken = token && history.body.taken?.token === token ? history.body.taken : {};
  return { body: { ...body, taken }, stale: stale || Boolean(history?.stale) };
}
