"""Sends a job again as the bytes that the worker has received.

Celery's own way builds a new message from the request. Such a message has the arguments as a run has left them, and the
task's default for each option that a request lacks, such as the serializer and the queue.
"""

import copy
import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from fractions import Fraction
from typing import Any

from celery.exceptions import Reject
from celery.utils.quorum_queues import detect_quorum_queues
from kombu.common import Broadcast
from kombu.pools import producers
from kombu.transport.native_delayed_delivery import MAX_LEVEL, calculate_routing_key, level_name

from .._errors import BadRequest

# The headers that are not sent again, because a broker writes them about one delivery. RabbitMQ drops a delayed message
# whose x-death suggests a cycle.
_DELIVERY_HEADERS = re.compile(r"x-(first-|last-)?death.*|x-delivery-count|x-acquired-count|redelivered")
# The message properties that are not sent again. Kombu's transport sets the delivery and encoding properties itself.
# With MessageDeduplicationId, SQS would drop the new message as a duplicate, and with DelaySeconds, it would delay it
# further.
_DELIVERY_PROPERTIES = {
    "application_headers", "body_encoding", "delivery_info", "delivery_tag", "MessageDeduplicationId", "DelaySeconds",
}
_DELAY_IN_A_KEY = re.compile(rf"^([01]\.){{{MAX_LEVEL + 1}}}")


@dataclass(repr=False)  # no repr, because the body can hold a secret
class Message:
    body: bytes | str  # serialized, but not compressed
    headers: dict[str, Any]
    properties: dict[str, Any]
    exchange: str
    routing_key: str

    def send(self, app: Any, headers: Mapping[str, Any], countdown: float | None) -> None:
        """Add the headers, and publish. If the broker does not take the new message, the old message is requeued."""
        headers = {k: v for k, v in self.headers.items() if not _DELIVERY_HEADERS.fullmatch(k)} | dict(headers)
        options: dict[str, Any] = {"priority": None} | self.properties | {
            "exchange": self.exchange, "routing_key": self.routing_key, "declare": self._queues(app),
            "compression": headers.pop("compression", None), "headers": headers,
            "retry": app.conf.task_publish_retry, "retry_policy": dict(app.conf.task_publish_retry_policy),
        }
        if options.get("expiration"):
            options["expiration"] = Fraction(options["expiration"]) / 1000  # publish takes seconds
        pool = app.producer_pool
        if pool.connections.connection.transport.driver_type == "amqp":
            # Wait for RabbitMQ's confirmation without a timeout, even while a resource alarm blocks publishing: the old
            # message must stay until the new one is stored. After a timeout, the new message would still be in the
            # socket, and could arrive as a duplicate. A timeout would also requeue the old message, and each requeue
            # counts toward a quorum queue's delivery limit.
            pool = producers[app.connection_for_write(transport_options={"confirm_publish": True})]
            if options.get("user_id") != pool.connections.connection.info()["userid"]:
                options.pop("user_id", None)  # RabbitMQ refuses a message in another user's name
            if countdown:
                countdown = max(countdown, 1)  # one second is the shortest delay of native delayed delivery
                options["exchange"], options["routing_key"] = self._delayed_route(app, int(countdown))
            if options["exchange"] == self.exchange and _is_one_fanout(options["declare"]):
                # Publish straight to this worker's queue. The fanout exchange would send the postponed job to all of
                # its queues again, and each of those copies could be postponed and multiply in the same way.
                options["exchange"], options["routing_key"] = "", options["declare"][0].name
        if countdown:
            headers["eta"] = (datetime.now(UTC) + timedelta(seconds=countdown)).isoformat()
        try:
            with pool.acquire(block=True) as producer:
                producer.publish(self.body, **options)
        except Exception as error:
            raise Reject(error, requeue=True) from error

    def _queues(self, app: Any) -> list[Any]:
        """Return the worker's queues on the message's route, which are declared when the message is published.

        On Redis, the publisher learns an exchange's type only from such a declaration.
        """
        return [
            queue for queue in app.amqp.queues.consume_from.values()
            if (self.exchange, self.routing_key) == ("", queue.name)
            or self.exchange in [each.exchange.name for each in (queue, *queue.bindings) if each.exchange]
        ]

    def _delayed_route(self, app: Any, seconds: int) -> tuple[str, str]:
        """Return the exchange and routing key with which RabbitMQ itself delays the message by `seconds`.

        That route is needed with quorum queues, where a message that waits for its ETA in the worker keeps the worker
        from prefetching another. Celery's delay exchanges choose the destination only by the end of the routing key,
        and ignore the queue's own exchange. So the delayed route can reach other queues, or miss the message's own. In
        that case, return the message's ordinary route.
        """
        if self.routing_key and detect_quorum_queues(app, "amqp")[0]:
            key = calculate_routing_key(seconds, _DELAY_IN_A_KEY.sub("", self.routing_key))
            reached = [
                queue.exchange.name for queue in app.amqp.queues.values()
                if queue.exchange.type != "direct" and not isinstance(queue, Broadcast)
                and _matches(f"#.{queue.routing_key}", key)
            ]
            if reached == [self.exchange] or len(reached) == 1 and _DELAY_IN_A_KEY.match(self.routing_key):
                return level_name(MAX_LEVEL), key
        return self.exchange, self.routing_key


def _is_one_fanout(queues: list[Any]) -> bool:
    return len(queues) == 1 and getattr(queues[0].exchange, "type", None) == "fanout"


def _matches(topic: str, key: str) -> bool:
    wildcards = {"*": r"\.[^.]*", "#": r"(\..*)?"}
    return bool(re.fullmatch("".join(wildcards.get(w) or re.escape(f".{w}") for w in topic.split(".")), f".{key}"))


class _Properties(dict[str, Any]):
    """A request's `properties`, with an attribute that carries the raw message to the process that runs the task.

    The message cannot be a new field of the request, because Celery would treat that as a header.
    """

    message: Message


def keep(request: Any) -> None:
    """Attach the raw message to a request that the worker has just received."""
    received, route = request.message, request.delivery_info
    properties = {k: v for k, v in received.properties.items() if k not in _DELIVERY_PROPERTIES}
    properties |= {"content_type": received.content_type, "content_encoding": received.content_encoding}
    # Copy the headers and properties, because the task can change them while it runs.
    headers, properties = copy.deepcopy((received.headers, properties))
    request.request_dict["properties"] = carrier = _Properties(received.properties)
    carrier.message = Message(
        received.body, headers, properties, route["exchange"] or "", route["routing_key"],
    )


def message_of(task: Any) -> Message:
    if not isinstance(task.request.properties, _Properties):
        raise BadRequest(f"{task.name} cannot be postponed, because its Strategy does not send task_received")
    return task.request.properties.message
