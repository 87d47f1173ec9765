// Formatting and tables. Data only ever becomes text, never HTML.
import { holderLink, sessionLink, tokenLink } from './view.js';

export const $ = (id) => document.getElementById(id);
export const second = 1000;
export const utc = () => `${new Date().toISOString().slice(11, 19)} UTC`;
export const dateTime = (iso) => iso.slice(5, 19).replace('T', ' ');
export const fullTime = (iso) => `${iso.slice(0, 19).replace('T', ' ')} UTC`;
export const utf8 = (text) => [...new TextEncoder().encode(text)];
export const count = (n) => n.toLocaleString('en');
export const plural = (n, noun) => `${count(n)} ${noun}${n === 1 ? '' : 's'}`;

export const maxRows = 100;
export const truncation = (items) => (items.length > maxRows ? ` (first ${maxRows} shown)` : '');

export function duration(ms) {
  if (ms === undefined) return '–';
  const s = Math.round(ms / second), min = Math.floor(s / 60);
  if (ms < second) return `${ms} ms`;
  if (s < 120) return `${s} s`;
  return min < 120 ? `${min} min ${s % 60} s` : `${Math.floor(min / 60)} h ${min % 60} min`;
}

// outcome returns the text for the state of a token, or for the type of an event.
export const outcome = (name) => ({ restored: 'ended by a restore', session_ended: 'ended with its session' })[name] ?? name;

// ending returns the text for the state of a grant, with who revoked the grant and why.
export const ending = ({ state, restored, revoked_by, note }) =>
  outcome(state) + (restored ? ', restored' : '') + (revoked_by ? ` by ${revoked_by}` : '') + (note ? `: ${note}` : '');

// heldFor returns the length of a grant in ms, until now if the grant is current. A restore can leave the end unknown,
// and the result is then undefined.
export function heldFor({ state, granted_at, ended_at }, now) {
  const end = state === 'current' ? now : ended_at;
  // Never return a negative length. The two times can come from different nodes, whose clocks can differ.
  return end && Math.max(0, Date.parse(end) - Date.parse(granted_at));
}

// vacancy returns the text that says why a resource has no lease.
export const vacancy = (reason) => ({ 'min-hold': 'in its minimum hold', lock_delay: 'in its lock delay' })[reason] ?? 'not held';

const outerSpace = /^[\s\u200b\u2060]+|[\s\u200b\u2060]+$/g;
const reveal = (c) => (c === ' ' ? '␣' : `\\u${c.charCodeAt(0).toString(16).padStart(4, '0')}`);

export const trim = (text) => text.replace(outerSpace, '');

// printable reveals spaces at either end of a text, and characters that could hide or reorder the text around them.
export const printable = (text) => String(text).replace(outerSpace, (spaces) => [...spaces].map(reveal).join(''))
  .replace(/[\p{Cc}\p{Bidi_Control}]/gu, reveal);

// setText sets a node's text. It leaves unchanged text alone, which keeps selections and does not repeat the text to
// screen readers.
export function setText(node, text) {
  const shown = printable(text ?? '');
  if (node.textContent !== shown) node.textContent = shown;
}

export const element = (tag, text = '', properties = {}) =>
  Object.assign(document.createElement(tag), { textContent: printable(text), ...properties });

export const anchor = ([text, href]) => element('a', text, { href });

// invisible matches the characters that cannot be seen, or that copying and pasting can change. The function spell
// writes them as printf escapes, so that a copied shell command gets the exact characters.
const invisible = /[[\p{Cf}\p{Z}]--[ ]]+/gv;
const spell = (text) => `'"$(printf '${utf8(text).map((byte) => `\\${byte.toString(8)}`).join('')}')"'`;

// command returns a command line for a POSIX shell. words come before the name, and rest after it.
export function command(words, name, ...rest) {
  const quoted = /^[\w./:@-]+$/.test(name) ? name : `'${name.replaceAll("'", "'\\''").replace(invisible, spell)}'`;
  return element('code', ['highwater', words, ...(name.startsWith('-') ? ['--'] : []), quoted, ...rest].join(' '));
}

// setParts sets a node's content to a mix of elements and text. It leaves the node alone if the content is unchanged.
export function setParts(node, ...parts) {
  const shown = node.cloneNode();
  shown.append(...parts);
  if (!shown.isEqualNode(node)) node.replaceChildren(...shown.childNodes);
}

// fill gives a table one row per item. A cell is text or [text, URL]. Rows are reused by ID to keep the focus.
export function fill(table, items, id, cells) {
  const body = table.tBodies[0];
  const rows = new Map([...body.rows].map((row) => [row.dataset.id, row]));
  const ids = items.map((item, i) => String(id(item, i)));
  for (const [old, row] of rows) if (!ids.includes(old)) row.remove();
  items.forEach((item, i) => {
    const row = rows.get(ids[i]) ?? element('tr');
    if (body.rows[i] !== row) body.insertBefore(row, body.rows[i] ?? null);
    row.dataset.id = ids[i];
    row.classList.toggle('bad', item.healthy === false);
    cells(item, i).forEach((cell, j) => {
      const [text, url] = [cell].flat();
      let target = row.cells[j] ?? row.appendChild(element(j ? 'td' : 'th'));
      // Store the column's heading in the cell, because the style for narrow screens shows it before the value.
      if (table.tHead) target.dataset.label = table.tHead.rows[0].cells[j].textContent;
      // Mark a cell with a word of 20 characters or more. Only such cells have words broken to make the table fit.
      target.classList.toggle('long', /\S{20}/.test(text));
      if (url) {
        if (!target.querySelector('a')) target.replaceChildren(element('a'));
        target = Object.assign(target.firstChild, { href: url });
      }
      if (!url) target.querySelector('a')?.remove(); // remove an old link even if the text is the same
      setText(target, text);
    });
  });
}

const links = {
  holder: holderLink, session: sessionLink, token: tokenLink, ended_token: tokenLink, superseded_by: tokenLink,
};

function fact(name, value) {
  if (name.endsWith('_ms')) return duration(value);
  if (name === 'state') return outcome(value);
  return links[name]?.(value) ?? value;
}

// facts fills a section's table with the fields of an object that are not undefined.
export function facts(fields, section) {
  const known = Object.entries(fields).filter(([, value]) => value !== undefined);
  fill(section.querySelector('.facts'), known, ([name]) => name,
    ([name, value]) => [name.replace(/_ms$/, '').replaceAll('_', ' '), fact(name, value)]);
}
