// The successful runs of a job, each of which is recorded as a lease under JOB/.done/. Nothing else shows that a
// resource is a job, so the page of every resource looks for such leases.
import { local, read, url } from './api.js';
import { recordOf } from './records.js';
import { anchor, count, duration, fill, fullTime, maxRows, plural, second, setParts, setText, utf8 } from './render.js';
import { holderLink, resourceLink, to } from './view.js';

const maxName = 512; // the longest name of a resource, in bytes
const latestRuns = 5;

// readRuns returns a loader for a job's successful runs, newest first. Each run is recorded as a lease under
// JOB/.done/. The loader also counts the leases there that record something other than a run.
export function readRuns(job) {
  const prefix = `${job}/.done/`;
  // A forbidden request is not repeated, because each refusal adds a line to the audit log.
  let forbidden = false;
  return async (_, signal) => {
    const leases = [];
    let requests = 0, stale = false;
    try {
      for (let after = '', more = !forbidden && utf8(prefix).length < maxName; more; more = Boolean(after)) {
        const page = await read(url('leases', { prefix, after, limit: 1000, ...local }), signal);
        [requests, stale, after] = [requests + 1, stale || page.stale, page.body.next];
        leases.push(...page.body.leases);
      }
    } catch (error) {
      if (error.status !== 403) throw error;
      forbidden = true;
    }
    const records = leases.map((l) => ({ ...l, ...recordOf(l) })).filter((r) => r.job === job);
    const runs = records.filter((r) => r.run).sort((a, b) => b.token - a.token);
    const body = { runs, others: records.length - runs.length, prefix, forbidden };
    return { body, stale, pause: Math.max(1, requests) * second };
  };
}

// showRuns returns a function that shows a job's latest runs, or up to maxRows runs if all is true.
export const showRuns = (job, all) => ({ runs, others, prefix, forbidden }, section) => {
  const shown = runs.slice(0, all ? maxRows : latestRuns), older = runs.length - shown.length;
  setText(section.querySelector('h2'), runs.length ? plural(runs.length, 'recorded run') : '');
  fill(section.querySelector('table'), shown, (r) => r.resource, (r) => {
    const [, page] = resourceLink(r.resource);
    return [[r.run, page], holderLink(r.holder), fullTime(r.granted_at), duration(r.remaining_ms), ['Allow a rerun…', page]];
  });
  const note = section.querySelector('.note'), byName = to({ tab: 'leases', prefix });
  if (forbidden) setText(note, `If this is a job, its runs are recorded under ${prefix}, which your API key may not read.`);
  else if (runs.length || others) {
    const rest = all ? [`List all ${count(runs.length)} by name`, byName]
      : [`Show ${plural(older, 'older run')}`, to({ tab: 'leases', resource: job, runs: 'all' })];
    setParts(note, ...(older ? [anchor(rest), '. '] : []),
      ...(others ? ['Its workers keep ', anchor([plural(others, 'record'), byName]), ' here.'] : []));
  } else {
    setText(note, 'No run is recorded. Only a success of lock --once or run_once leaves a record, which lasts for 24 hours '
      + 'by default. The holders below do not show whether a job has succeeded.');
  }
};

// creditRuns sets the field run of each grant under which a run succeeded. It credits a run to the latest grant that
// has the same holder, and a lower token than the lease that records the run. Both lists are newest first.
export function creditRuns(grants, runs) {
  for (const { run, token, holder } of runs) {
    const grant = grants.find((g) => g.token < token && g.holder === holder);
    if (grant) grant.run = run;
  }
}
