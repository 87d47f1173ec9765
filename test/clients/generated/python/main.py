"""Runs the scenario of generated_test.go with a client from openapi-python-client."""

import sys

from api import Client
from api.api.batch import batch
from api.api.leases import acquire, release, renew
from api.api.sequences import next_
from api.api.sessions import create_session, end_session, renew_session
from api.models import Acquire, Batch, CreateSession, Next, Operation, OperationOp, Renew

url, name = sys.argv[1:]
c = Client(url, raise_on_unexpected_status=True)

lease = acquire.sync(name, client=c, body=Acquire("A", ttl_ms=60_000), idempotency_key="python")
print("acquired", lease.resource)
held = acquire.sync(name, client=c, body=Acquire("B"))
print("refused", held.type_, held.holder)
print("renewed", renew.sync(name, client=c, body=Renew(lease.token)).token == lease.token)
print("released", release.sync(name, client=c, token=lease.token).released)

brief = acquire.sync(name, client=c, body=Acquire("A", ttl_ms=1000))
successor = acquire.sync(name, client=c, body=Acquire("B", wait_ms=30_000))
print("waited", successor.token > brief.token)

session = create_session.sync(client=c, body=CreateSession("A")).session
acquire.sync(name + "/part", client=c, body=Acquire("A", session=session))
print("session", renew_session.sync(session, client=c).leases[0].resource)
print("ended", end_session.sync(session, client=c).ended)

values = next_.sync(name, client=c, body=Next(count=3))
print("values", values.last - values.first + 1)

operations = [Operation(op, resource=name, token=successor.token) for op in (OperationOp.RELEASE, OperationOp.RENEW)]
results = batch.sync(client=c, body=Batch(operations)).results
print("batch", results[0].status, results[1].type_)
