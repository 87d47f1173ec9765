// Records, which are leases that store a fact, such as the success of a run, instead of protecting work. Package
// internal/once has the same rules.
import { anchor, duration, fullTime, printable } from './render.js';
import { resourceLink } from './view.js';

const runName = /^(?<job>.+)\/\.done\/(?<run>[0-9A-Za-z][\w.:+-]*)$/s;

const namedRun = {
  purpose: 'Until then, every host skips that run.',
  removal: 'Without its record, the next host that starts this run repeats the job. No process is started or stopped.',
};

// recordOf describes a record, which is a lease that stores a fact instead of protecting work. It returns nothing for
// any other lease. The record of a job's successful run is recognized by its name, and the result has the field run.
// Any other record describes itself in metadata.record, and the result has the field label.
export function recordOf({ resource, metadata }) {
  if (!metadata) {
    const named = runName.exec(resource)?.groups;
    return named && { ...named, ...namedRun };
  }
  const { job, label, purpose, removal } = metadata.record ?? {};
  const isWhole = [job, label, purpose, removal].every((text) => typeof text === 'string' && text);
  // Treat the lease as ordinary unless metadata.record is complete and matches the resource's name. An application may
  // use that field for its own data.
  if (!isWhole || !resource.startsWith(`${job}/.`)) return undefined;
  return { job, label: printable(label), purpose: printable(purpose), removal: printable(removal) };
}

// remark returns the table cell that says what is special about a lease.
export function remark(lease) {
  const record = recordOf(lease), restored = lease.restored ? 'restored: cannot be renewed' : '';
  if (!record) return restored;
  const what = record.run ? `finished run ${record.run} of` : `${record.label} on`;
  return [`${what} ${record.job}${restored && ` (${restored})`}`, resourceLink(record.job)[1]];
}

const origin = ({ holder, granted_at }) => `${printable(holder)} at ${fullTime(granted_at)}`;

// statement returns a sentence, as text and links, that says which fact a lease records, such as the success of a job's
// run.
export function statement({ job, run, label }, lease) {
  const link = anchor(resourceLink(job));
  if (run) return [`The run ${run} of `, link, ` succeeded on ${origin(lease)}.`];
  return [`This is ${label} on `, link, `, left by ${origin(lease)}.`];
}

export const lifetime = ({ purpose }, { remaining_ms, restored }) => `It is forgotten in ${duration(remaining_ms)}`
  + `${restored ? ', and cannot be prolonged, because it is from before a restore' : ''}. ${purpose}`;

// absence returns a message, as text and links, for a job's run whose success is not recorded. last is the latest grant
// of the lease that would record it, if there was any.
export function absence({ job, run }, last) {
  const cause = last?.state === 'restored'
    ? `, because a restore ended the record that was left by ${origin(last)}. The next host that starts this run repeats the job.`
    : '. It has not succeeded, or its record has expired or was revoked.';
  return [`The run ${run} of `, anchor(resourceLink(job)), ` has no record${cause}`];
}
