// Leases that nobody holds, because they record a run or mark one. Package internal/once describes their names.
import { anchor, duration, fullTime, printable } from './render.js';
import { resourceLink } from './view.js';

const runName = /^(?<job>.+)\/\.done\/(?<id>[0-9A-Za-z][\w.:+-]*)$/s;
const celeryName = /^(?<job>.+)\/\.(?<kind>done|started|ending)\/(?<id>[^/]+)\/\d+(\.\d+\.\d+)?$/s;

// recordOf returns the kind, job and ID of a record or marker, and nothing for any other lease. Of the records named
// JOB/.done/ID, only Celery's have metadata.
export function recordOf({ resource, metadata }) {
  const celery = celeryName.exec(resource)?.groups, named = runName.exec(resource)?.groups;
  if (celery || !named) return celery;
  if (!metadata) return { ...named, kind: 'run' };
  return Number.isInteger(metadata.token) ? { ...named, kind: metadata.token ? 'coalesced' : 'done' } : undefined;
}

// The label of each kind, what it does, and what revoking it does.
const kinds = {
  run: {
    label: 'finished run',
    purpose: 'Until then, every host skips that run.',
    removal: 'Without its record, the next host that starts this run repeats the job. No process is started or stopped.',
  },
  coalesced: {
    label: 'Celery’s record of a coalesced run',
    purpose: 'Until then, workers skip the jobs with the same arguments that were sent before that run began.',
    removal: 'The jobs that this run has covered will run too.',
  },
  done: {
    label: 'Celery’s record of an ended job',
    purpose: 'Until then, workers skip the copies of that job’s message. The job may have succeeded or failed.',
    removal: 'If the broker delivers the job again, it runs again.',
  },
  started: {
    label: 'Celery’s marker of a started job',
    purpose: 'It counts the runs of a redelivered job toward max_crashes. The job is running, or has killed its worker.',
    removal: 'The job’s crashes are counted from the start again. This stops no process.',
  },
  ending: {
    label: 'Celery’s marker of an ending job',
    purpose: 'Until then, copies of that job’s message wait, while its worker stores the outcome.',
    removal: 'A copy of the job’s message can run again.',
  },
};

// preventsRerun tells the records of ended runs from markers.
export const preventsRerun = ({ kind }) => kind !== 'started' && kind !== 'ending';

export const label = ({ kind }) => kinds[kind].label;
export const removal = ({ kind }) => kinds[kind].removal;

// remark returns the table cell that says what is special about a lease.
export function remark(lease) {
  const record = recordOf(lease), restored = lease.restored ? 'restored: cannot be renewed' : '';
  if (!record) return restored;
  const what = record.kind === 'run' ? `${label(record)} ${record.id} of` : `${label(record)} on`;
  return [`${what} ${record.job}${restored && ` (${restored})`}`, resourceLink(record.job)[1]];
}

// statement returns the parts of the sentence that a record or marker stands for.
export function statement(record, { holder, granted_at }) {
  const job = anchor(resourceLink(record.job)), when = `${printable(holder)} at ${fullTime(granted_at)}.`;
  if (record.kind === 'run') return [`The run ${record.id} of `, job, ` succeeded on ${when}`];
  return [`This is ${label(record)} on `, job, `, left by ${when}`];
}

export const lifetime = ({ kind }, { remaining_ms, restored }) => `It is forgotten in ${duration(remaining_ms)}`
  + `${restored ? ', and cannot be prolonged, because it is from before a restore' : ''}. ${kinds[kind].purpose}`;

// absence returns the parts of the sentences about a record or marker that does not exist.
export function absence(record) {
  const job = anchor(resourceLink(record.job));
  if (record.kind !== 'run') return [`This name is for ${label(record)} on `, job, '. There is none now.'];
  return [`The run ${record.id} of `, job, ' has no record. It has not succeeded, or its record has expired or was revoked.'];
}
