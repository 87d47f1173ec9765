// Keeps the visible sections of the page up to date.
import { read } from './api.js';
import { $, second, setText, utc } from './render.js';

const running = new Map(); // by section ID: the API path that it shows, and its AbortController

export const staleWarning = 'This may be stale: no leader has confirmed the node’s state.';

export const stop = () => running.forEach(({ control }) => control.abort());
export const clear = () => running.forEach((_, id) => run(id, ''));

// report shows a problem in a section, and greys the section's data if the data is stale.
export function report(section, problem, stale = false) {
  setText(section.querySelector('.problem'), problem);
  section.classList.toggle('stale', stale);
}

// run keeps the page's section with this id up to date, by calling update repeatedly with path, the API path that the
// section shows. That continues until run is called for the same id with another path. Without a path, the section is
// hidden.
export function run(id, path, update) {
  const section = $(id), before = running.get(id);
  if (before && before.path === path && !before.control.signal.aborted) return;
  before?.control.abort();
  const control = new AbortController();
  running.set(id, { path, control });
  if (before?.path !== path) {
    section.hidden = !path;
    delete section.dataset.seen;
    section.className = '';
    for (const old of section.querySelectorAll('tbody, [data-result]')) old.replaceChildren();
    for (const link of section.querySelectorAll('nav a')) link.hidden = true;
    for (const action of section.querySelectorAll('button')) action.disabled = true;
    report(section, '');
  }
  section.classList.remove('forbidden', 'narrowed', 'undecided');
  if (path) repeat(section, path, update, control.signal);
}

async function repeat(section, path, update, signal) {
  while (!signal.aborted) {
    let pause = second;
    try {
      pause = await update(section, path, signal) ?? second;
    } catch (error) {
      if (signal.aborted) return;
      if (error.status === 401) return dispatchEvent(new CustomEvent('unauthenticated', { detail: error.message }));
      const { seen } = section.dataset;
      const sentences = [`${error.message}.`, error.stale && staleWarning, seen && `Last updated at ${seen}.`];
      report(section, sentences.filter(Boolean).join(' '), true);
      section.classList.toggle('invalid', error.status === 400);
      // Do not retry a forbidden request, because each retry would add a line to the audit log.
      if (error.status === 403) {
        section.classList.toggle('forbidden', !seen);
        return dispatchEvent(new CustomEvent('forbidden', { detail: signal }));
      }
    }
    await new Promise((done) => setTimeout(done, pause));
  }
}

// readableParts handles the error of a request for all names under a prefix. If the request was forbidden, it returns
// the longer prefixes that the API key may read, in order and without overlap. If names is true, it also returns the
// readable single names. If nothing is readable, it throws the error.
export async function readableParts(error, { prefix, names }, section, signal) {
  if (error.status !== 403) throw error;
  const { may_read = [] } = await read('v1/inspect/overview', signal).then(({ body }) => body, () => ({}));
  const parts = may_read.filter((part) => part.startsWith(prefix) && (part.endsWith('/') ? part !== prefix : names && part !== '*'));
  if (!parts.length) throw error;
  section.classList.add('narrowed');
  dispatchEvent(new CustomEvent('forbidden', { detail: signal }));
  return parts.filter((part) => !parts.some((other) => other !== part && other.endsWith('/') && part.startsWith(other)));
}

// poll builds the update argument of run(). The function that it returns calls load with the section's API path, and
// passes the result to show. load may ask for a longer pause before the next update.
export const poll = (show, load = read) => async (section, path, signal) => {
  const { body, stale, pause } = await load(path, signal, section);
  // Show nothing after an abort. load may have caught the abort's error, and returned a result anyway.
  signal.throwIfAborted();
  section.dataset.seen = utc();
  show(body, section);
  report(section, stale ? staleWarning : '', stale);
  return pause;
};
