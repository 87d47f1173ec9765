// Hints below the search form, for a search that cannot find what the user probably wants.
import { read } from './api.js';
import { $, anchor, printable, setParts, trim } from './render.js';
import { at, resourceLink, to, view } from './view.js';

// hintAtSpaces links to the same view without the spaces at the ends of its search fields. The fields are not trimmed
// automatically, because names may contain such spaces.
export function hintAtSpaces(names) {
  const fields = view();
  const padded = names.filter((name) => fields[name] && fields[name] !== trim(fields[name]));
  if (!padded.length) return setParts($('spaces'));
  const trimmed = Object.fromEntries(padded.map((name) => [name, trim(fields[name])]));
  const without = Object.values(trimmed).filter(Boolean).join(' and ') || 'everything';
  setParts($('spaces'),
    ...padded.map((name) => `The ${name} “${printable(fields[name])}” begins or ends with a space, which counts. `),
    anchor([`Show ${without} instead`, to({ ...fields, after: '', ...trimmed })]));
}

// hintAtAccess says what the API key may read, after a request was forbidden.
export async function hintAtAccess(tab, signal) {
  const readable = await read('v1/inspect/overview', signal).then(({ body }) => body.may_read, () => undefined);
  if (signal.aborted) return;
  if (!readable) {
    return setParts($('access'), 'Under Prefix, enter one that your API key may read, with its final slash. '
      + 'For the permission lease:invoices/, that is invoices/.');
  }
  if (!readable.length) return setParts($('access'), 'Your API key may read no names. Use one with a read permission.');
  const offer = (name) => {
    // Link a prefix to its list, and a resource to its page. A sequence has no page, so link it to the list too.
    const isListed = name.endsWith('/') || tab === 'sequences';
    return anchor(isListed ? [name, at({ tab, prefix: name })] : resourceLink(name));
  };
  setParts($('access'), 'Your API key may read only: ', ...readable.flatMap((name) => [', ', offer(name)]).slice(1));
}
