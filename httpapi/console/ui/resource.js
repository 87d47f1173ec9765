// What takes a resource: its lease, or what an ended one has left.
import { item, read } from './api.js';
import { vacancy } from './render.js';

// A browser or a proxy would tidy up a path with such a segment, and so ask about another resource.
export const hasBadSegment = (name) => name.split('/').some((segment) => ['', '.', '..'].includes(segment));

// readLease treats a resource without a lease as a result, so that its last holder does not stay on the page.
export const readLease = (resource, signal) => read(item('leases', resource), signal).catch((error) => {
  if (error.code !== 'not-held') throw error;
  const { reason, remaining_ms, current_token } = error.problem;
  return { body: { resource, state: vacancy(reason), remaining_ms, ended_token: current_token }, stale: error.stale };
});

// readResource adds the field taken, which describes all that keeps the resource from its next holder. It is empty if
// nothing does, or if the resource has just changed hands.
export async function readResource(resource, signal) {
  if (hasBadSegment(resource)) throw new Error('A name must not have an empty segment, or the segment “.” or “..”');
  const { body, stale } = await readLease(resource, signal), token = body.token ?? body.ended_token;
  const history = token && await read(item('inspect/history', resource, { grants: false }), signal);
  const taken = token && history.body.taken?.token === token ? history.body.taken : {};
  return { body: { ...body, taken }, stale: stale || Boolean(history?.stale) };
}
