"""The kinds of leases that record the state of a Celery job, such as that it has started or finished.

Nobody holds these leases. Their metadata has a description, which the console and the commands show to operators.
"""

from typing import Any, NamedTuple


class Kind(NamedTuple):
    label: str
    purpose: str  # what the lease does while it exists
    removal: str  # what revoking the lease does

    def metadata(self, job: str, **fields: int) -> dict[str, Any]:
        """Return the metadata for a lease of this kind. `job` is the resource that the Celery job runs under."""
        return {**fields, "record": {"job": job, **self._asdict()}}


COALESCED = Kind(
    "Celery's record of a coalesced run",
    "Workers skip the jobs with the same arguments that were sent before that run began.",
    "The jobs that this run has covered will run too.",
)
ENDED = Kind(
    "Celery's record of an ended job",
    "Workers skip the copies of that job's message. The job may have succeeded or failed.",
    "If the broker delivers the job again, it runs again.",
)
STARTED = Kind(
    "Celery's marker of a started job",
    "It counts the runs of a redelivered job toward max_crashes. The job is running, or has killed its worker.",
    "The job's crashes are counted from the start again, and no process is stopped.",
)
ENDING = Kind(
    "Celery's marker of an ending job",
    "Copies of that job's message wait, while its worker stores the outcome.",
    "A copy of the job's message can run again.",
)
