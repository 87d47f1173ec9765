// The dialog that confirms an action, and the notices about its outcome.
import { $, element, second, setText, utc } from './render.js';

let shown = new AbortController(); // aborted when the current dialog is dismissed or replaced

// announce makes the page refresh, so that an action's outcome does not appear above data from before the action.
const announce = () => dispatchEvent(new Event('acted'));

// notify adds a notice. The notice stays until the next dialog or view, or until the optional function holds returns
// false.
export function notify(text, holds) {
  const notice = $('notice').appendChild(element('span', text));
  announce();
  if (!holds) return;
  const check = setInterval(() => {
    if (notice.isConnected && holds()) return;
    notice.remove();
    clearInterval(check);
  }, 2 * second); // this interval lets the page reload the data that the action has changed, before holds is called
}

// dismiss closes the dialog and clears the notices. It returns an abort signal for the requests that prepare the next
// dialog. The next dismissal aborts that signal, and that dialog must then not open.
export function dismiss() {
  shown.abort();
  shown = new AbortController();
  $('dialog').close();
  $('notice').replaceChildren();
  return shown.signal;
}

function showWaiting(waiting) {
  $('confirm').disabled = waiting;
  setText($('cancel'), waiting ? 'Close' : 'Cancel');
  setText($('waiting'), waiting ? 'Waiting for the cluster… Closing this does not cancel the request.' : '');
}

// confirmAction opens the dialog with at most one input field. act runs on confirmation, with the field's value and a
// function that reports whether this dialog is still open. subject names the action in a notice of its failure. If act
// throws an error whose field final is true, the action cannot be confirmed again.
export function confirmAction({ question, consequence, affected = [], warning = '', verb, subject, field, act }) {
  const signal = dismiss(), isOpen = () => !signal.aborted && $('dialog').open;
  for (const [id, text] of Object.entries({ question, consequence, confirm: verb, failure: warning })) {
    setText($(id), text);
  }
  $('affected').replaceChildren(...affected.map((name) => element('li', name)));
  for (const id of ['reason', 'target']) $(id).parentNode.hidden = id !== field;
  showWaiting(false);
  $('cancel').onclick = () => $('dialog').close();
  // Ignore the second click of a double click, which could confirm a dialog that the first click has opened.
  $('confirm').onclick = ({ detail }) => detail < 2;
  // uncertain stays true once an attempt may have been applied, because a refused retry says nothing about that
  // attempt.
  let uncertain = false;
  $('action').onsubmit = async (event) => {
    event.preventDefault();
    showWaiting(true);
    // Move the focus to Cancel. The confirming button is now disabled, and the focus would otherwise leave the dialog.
    $('cancel').focus();
    setText($('failure'), '');
    let final = false;
    try {
      await act(field && $(field).value, isOpen);
      if (isOpen()) $('dialog').close();
    } catch (error) {
      const unapplied = error.unsent || error.problem?.applied === 'no';
      uncertain ||= !(unapplied || error.final || error.status < 500);
      final = Boolean(error.final);
      const outcome = uncertain ? ' The change may have been applied.' : unapplied ? ' Nothing was changed.' : '';
      const text = `${error.message}.${outcome}`;
      if (isOpen()) setText($('failure'), text);
      else notify(`${subject} failed at ${utc()}. ${text}`);
    }
    announce();
    if (signal.aborted) return;
    showWaiting(false);
    $('confirm').disabled = final;
  };
  $('dialog').showModal();
}
