"""Runs bursts of Celery jobs on the Redis server of its argument.

The line "plain N" sends N ordinary jobs, "separate N" gives each a lease of its own, and "shared N" has all take one.
With "waiting N", they wait for that one.
"""

import subprocess
import sys

from celery import Celery, signals
from redis import Redis

from highwater.celery import LeasedTask

url = f"redis://{sys.argv[1]}"
app, redis = Celery("jobs", broker=url), Redis.from_url(url, socket_timeout=None)


@app.task
def plain(name):
    pass


@app.task(base=LeasedTask, resource="jobs/{name}")
def leased(name):
    pass


@app.task(base=LeasedTask, resource="jobs/{name}", hold_options={"wait": 1})
def waiting(name):
    pass


@signals.task_success.connect
def report(**_):
    redis.rpush("done", "")


if sys.argv[2:] == ["worker"]:
    app.worker_main(["--quiet", "worker", "--concurrency", "2", "--loglevel", "error"])
else:
    with subprocess.Popen([sys.executable, "-B", *sys.argv, "worker"], stdout=sys.stderr) as worker:
        try:
            for kind, jobs in map(str.split, sys.stdin):
                for i in range(int(jobs)):
                    {"plain": plain, "waiting": waiting}.get(kind, leased).delay(i if kind == "separate" else 0)
                if all(redis.blpop("done", 180) for _ in range(int(jobs))):
                    print("done", flush=True)
                else:
                    sys.exit("a job has not succeeded")
        finally:
            worker.terminate()
