// Records, which are leases that store a fact, such as the success of a run, instead of protecting work. Package
// internal/once has the same rules.
import { anchor, duration, fullTime, printable } from './render.js';
import { resourceLink } from './view.js';

const runName = /^(?<job>.+)\/\.done\/(?<run>[0-9A-Za-z][\w.:+-]*)$/s;

const namedRun = {
  purpose: 'Until then, every host skips that run.',
  removal: 'Without its record, the next host that starts this run repeats the job. No process is started or stopped.',
};

// recordOf describes a record, and returns nothing for any other lease. The record of a named run is recognized by its
// name, and its description has the field run. Any other record has a label, because its writer has described it in the
// metadata.
export function recordOf({ resource, metadata }) {
  if (!metadata) {
    const named = runName.exec(resource)?.groups;
    return named && { ...named, ...namedRun };
  }
  const { job, label, purpose, removal } = metadata.record ?? {};
  const isWhole = [job, label, purpose, removal].every((text) => typeof text === 'string' && text);
  // If the description is incomplete or does not fit the name, the field metadata.record is an application's own data.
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

// statement returns the parts of the sentence that a record stands for.
export function statement({ job, run, label }, lease) {
  const link = anchor(resourceLink(job));
  if (run) return [`The run ${run} of `, link, ` succeeded on ${origin(lease)}.`];
  return [`This is ${label} on `, link, `, left by ${origin(lease)}.`];
}

export const lifetime = ({ purpose }, { remaining_ms, restored }) => `It is forgotten in ${duration(remaining_ms)}`
  + `${restored ? ', and cannot be prolonged, because it is from before a restore' : ''}. ${purpose}`;

// absence returns the parts of the sentences about a named run without a record. last is the record's latest grant, if
// any.
export function absence({ job, run }, last) {
  const cause = last?.state === 'restored'
    ? `, because a restore ended the record that was left by ${origin(last)}. The next host that starts this run repeats the job.`
    : '. It has not succeeded, or its record has expired or was revoked.';
  return [`The run ${run} of `, anchor(resourceLink(job)), ` has no record${cause}`];
}
