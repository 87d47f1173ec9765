// The Events tab.
import { noResponse, read, request, url } from './api.js';
import { recordOf } from './records.js';
import { $, count, dateTime, fill, outcome, second, setText, utc } from './render.js';
import { readableParts, report } from './sections.js';
import { resourceLink, tokenLink } from './view.js';

const entriesBack = 5000; // how many log entries before the present the list starts
const maxRows = 200;

// happening returns the text for an event. If the resource's name shows that the lease is the record of a job's
// finished run, the text says so. Other special uses of a lease cannot be recognized, because an event lacks the
// lease's metadata.
const happening = ({ event, resource, reason }) =>
  outcome(event) + (recordOf({ resource }) ? ' (record of a finished run)' : '') + (reason ? `: ${reason}` : '');

// explainEmpty says why the list has no event.
async function explainEmpty(prefix, signal) {
  const { body } = await read('v1/inspect/overview', signal);
  return `No event${prefix && ` for the prefix ${prefix}`} in the last ${count(entriesBack)} log entries.`
    + (body.events_begin_at_restore ? ' A restore or a recovery has discarded all events from before it.' : '');
}

// follow returns a function that fills the events section from the node's event stream, starting in the recent past. It
// uses fetch because EventSource cannot send an API key.
export const follow = (prefix) => {
  let last = '', recent = [], tooOld = false, narrowed;
  return async (section, path, signal) => {
    const silent = new AbortController();
    let silence;
    const hear = () => {
      clearTimeout(silence);
      silence = setTimeout(() => silent.abort(), 5 * second); // the node sends a heartbeat every second
    };
    hear();
    let response;
    try {
      const headers = last ? { 'Last-Event-ID': last } : {};
      response = await request(narrowed ? url('events', { prefix: narrowed }) : path,
        { signal: AbortSignal.any([signal, silent.signal]), headers });
    } catch (error) {
      if (error.status !== 410) {
        if (narrowed) throw error;
        const [only, ...others] = await readableParts(error, { prefix }, section, signal);
        // The API key may read only some of the requested names, and a stream can have only one prefix. If the key may
        // read several prefixes, wait for the user to choose one.
        if (others.length) {
          section.classList.add('undecided');
          return 3600 * second;
        }
        narrowed = only;
        return 0;
      }
      // The node no longer has the requested events, so start again at its oldest retained event. If that fails too,
      // start at the present: events are then arriving so fast that they will soon fill the list.
      last = tooOld ? '' : error.problem.oldest ?? '';
      [recent, tooOld] = [[], true];
      return 0;
    }
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    // whyEmpty is computed once per stream. Only a restore could change it, and a restore ends the stream.
    for (let text = '', whyEmpty; ;) {
      const { value, done } = await reader.read().catch(noResponse);
      if (done) throw new Error('The stream has ended');
      hear();
      const blocks = (text + value).split('\n\n');
      text = blocks.pop();
      for (const block of blocks) {
        const fields = block.split('\n').map((line) => line.split(/: (.*)/s));
        const { '': comment, event, id, data } = Object.fromEntries(fields);
        if (event === 'cut') throw new Error(`The stream was closed: ${JSON.parse(data).reason}`);
        if (event) recent.push({ event, id, data });
        if (!last && comment?.startsWith('from ')) {
          last = comment.slice(5);
          if (!tooOld) {
            last = last.replace(/-(\d+)-\d+$/, (_, index) => `-${Math.max(0, index - entriesBack)}-0`);
            await reader.cancel();
            return 0;
          }
        }
        last = id ?? last;
      }
      recent = recent.slice(-maxRows);
      if (last) tooOld = false;
      setText($('no-events'), recent.length ? '' : whyEmpty ??= await explainEmpty(narrowed ?? prefix, signal));
      section.dataset.seen = utc();
      report(section, '');
      const events = recent.map(({ data, ...fields }) => ({ ...JSON.parse(data), ...fields })).reverse();
      fill(section.querySelector('table'), events, (e) => e.id, (e) => [
        dateTime(e.at), happening(e), resourceLink(e.resource), e.holder, e.token && tokenLink(e.token),
      ]);
    }
  };
};
