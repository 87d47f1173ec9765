// Revocation and leadership transfer. The node enforces the permissions; buttons only reflect them.
import { item, noResponse, read, request } from './api.js';
import { $, element, plural, printable, second, setText, utc } from './render.js';
import { staleWarning } from './sections.js';

let noticeCheck;

// notify shows a notice, until the next one or until it no longer holds.
export function notify(text, holds) {
  clearInterval(noticeCheck);
  setText($('notice'), text);
  if (holds) noticeCheck = setInterval(() => holds() || notify(''), 2 * second); // the page needs time to catch up
}

// confirmAction opens the dialog with one input field. act runs on confirmation.
function confirmAction({ question, consequence, affected = [], warning = '', verb, field, act }) {
  notify('');
  for (const [id, text] of Object.entries({ question, consequence, confirm: verb, failure: warning })) {
    setText($(id), text);
  }
  $('affected').replaceChildren(...affected.map((name) => element('li', name)));
  for (const id of ['reason', 'target']) $(id).parentNode.hidden = id !== field;
  $('cancel').onclick = () => $('dialog').close();
  let uncertain = false; // a refused retry does not settle an earlier attempt
  $('action').onsubmit = async (event) => {
    event.preventDefault();
    $('confirm').disabled = $('cancel').disabled = true;
    setText($('failure'), '');
    try {
      await act($(field).value);
      $('dialog').close();
    } catch (error) {
      const unapplied = error.problem?.applied === 'no';
      uncertain ||= !(unapplied || error.status < 500);
      const outcome = uncertain ? ' The change may have been applied.' : unapplied ? ' Nothing was changed.' : '';
      const text = `${error.message}.${outcome}`;
      if ($('dialog').open) setText($('failure'), text);
      else notify(`${verb} failed at ${utc()}. ${text}`);
    }
    $('confirm').disabled = $('cancel').disabled = false;
  };
  $('dialog').showModal();
}

async function send(path, options) {
  const response = await request(path, { ...options, signal: AbortSignal.timeout(30 * second) });
  return response.json().catch(noResponse);
}

// revoke names the token that the user saw, so it cannot hit a later holder. It first looks up all that would end.
export async function revoke(resource, { holder, token }) {
  let grant;
  try {
    grant = await read(item('tokens', token), new AbortController().signal);
  } catch (error) {
    return notify(`Token ${token} was not revoked, because its resources could not be read. ${error.message}.`);
  }
  const { resources = [resource] } = grant.body;
  const several = resources.length > 1;
  const what = several ? plural(resources.length, 'resource') : printable(resource);
  $('reason').value = '';
  confirmAction({
    question: `Revoke ${what}?`,
    consequence: `${printable(holder)} loses ${several ? 'all of these, which' : 'the lease that'} it holds with `
      + `token ${token}. Its process keeps running, and can write until a guard sees a newer token.`,
    affected: several ? resources : [],
    warning: grant.stale ? staleWarning : '',
    verb: 'Revoke',
    field: 'reason',
    async act(reason) {
      await send(item('leases', resource, { force: true, token, ...(reason && { reason }) }), { method: 'DELETE' });
      notify(`Revoked token ${token} of ${resources.map(printable).join(', ')} at ${utc()}.`);
    },
  });
}

// transfer keeps its notice for as long as leads confirms the new leader.
export function transfer(leader, followers, leads) {
  $('target').replaceChildren(...followers.map((n) => element('option', n.id)));
  confirmAction({
    question: `Transfer leadership from ${leader}?`,
    consequence: 'Requests pause briefly. Holders keep their leases.',
    verb: 'Transfer',
    field: 'target',
    async act(node) {
      const headers = { 'Content-Type': 'application/json' };
      const result = await send('v1/cluster/leader', { method: 'POST', headers, body: JSON.stringify({ node }) });
      notify(`Transferred leadership to ${result.leader} at ${utc()}.`, () => leads(result.leader));
    },
  });
}
