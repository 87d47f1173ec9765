// The queue of a resource or pool, and a pool's slots. A pool is not stored, so only its slots' names reveal it.
import { item, read } from './api.js';
import { remark } from './records.js';
import {
  $, anchor, count, dateTime, duration, ending, fill, heldFor, maxRows, plural, setParts, setText, truncation, vacancy,
} from './render.js';
import { holderLink, resourceLink, tokenLink } from './view.js';

const maxSlots = 1024;

// poolOf returns the pool of a name such as POOL/0, and otherwise nothing.
function poolOf(resource) {
  const [, pool, slot] = /^(.+)\/(0|[1-9]\d*)$/s.exec(resource) ?? [];
  return slot < maxSlots ? pool : undefined;
}

// readQueue returns a loader for a resource's queue. If the resource could be a slot, the loader also counts the pool's
// waiters, which are not in the slot's own queue.
export function readQueue(resource) {
  const pool = poolOf(resource);
  // A forbidden request is not repeated, because each refusal adds a line to the audit log.
  let forbidden = false;
  return async (path, signal) => {
    const own = await read(path, signal);
    if (!pool) return own;
    const shared = forbidden ? undefined : await read(item('queues', pool), signal).catch((error) => {
      if (error.status !== 403) throw error;
      forbidden = true;
    });
    const pooled = shared?.body.waiters.filter((w) => w.limit).length;
    return { body: { ...own.body, pool, pooled, forbidden }, stale: own.stale || Boolean(shared?.stale) };
  };
}

export function showQueue({ waiters, pool, pooled, forbidden }, section) {
  const own = `${count(waiters.length)} waiting${pooled || forbidden ? ' for this name' : ''}${truncation(waiters)}`;
  const headings = [(waiters.length || !pooled) && own, pooled && `${count(pooled)} waiting for the pool`];
  setText(section.querySelector('h2'), headings.filter(Boolean).join(' · '));
  const note = section.querySelector('.note');
  if (pooled) setParts(note, 'This is a slot. See the queue of its pool, ', anchor(resourceLink(pool)), '.');
  else if (forbidden) setText(note, 'If this is a slot, others may wait in a queue that your API key may not read.');
  else setText(note, '');
  fill(section.querySelector('table'), waiters.slice(0, maxRows), (_, i) => i,
    (w, i) => [i + 1, holderLink(w.holder), duration(w.waited_ms), w.node, w.limit ?? '']);
  section.classList.toggle('pool', waiters.some((w) => w.limit));
  section.classList.toggle('direct', waiters.some((w) => !w.limit));
}

export function showSlots({ slots, past = [] }, section) {
  const blocked = Object.entries(Object.groupBy(slots.filter((s) => !s.token), (s) => s.reason))
    .map(([reason, all]) => `${count(all.length)} in a ${reason === 'min-hold' ? 'minimum hold' : 'lock delay'}`);
  const held = `${plural(slots.filter((s) => s.token).length, 'slot')} held`;
  setText(section.querySelector('h2'), [held, ...blocked].join(' · ') + truncation(slots));
  fill(section.querySelector('table'), slots.slice(0, maxRows), (s) => s.resource, (s) => [
    resourceLink(s.resource), s.token ? holderLink(s.holder) : vacancy(s.reason), s.token ? tokenLink(s.token) : '',
    duration(s.taken_ms ?? s.remaining_ms), remark(s),
  ]);
  fill($('past'), past, (g) => `${g.token} ${g.resources[0]}`, (g) => [
    resourceLink(g.resources[0]), holderLink(g.holder), tokenLink(g.token), dateTime(g.granted_at),
    duration(heldFor(g)), ending(g),
  ]);
}
