"""Runs the steps of one program on one broker."""

import collections
import re

import masks
from pika import spec
from pika.amqp_object import Method
from record import Record, Topic
from session import Action, Session
from steps import CONNECTIONS, EXCHANGES, Step
from wire import Channel, Connection, Incoming

NAME = re.compile("|".join((r"q\d", *EXCHANGES)))
SESSION_OPS = {
    "qos": Session.qos,
    "consume": Session.consume,
    "cancel": Session.cancel,
    "get": Session.get,
    "ack": Session.settle,
    "nack": Session.settle,
    "reject": Session.settle,
    "bad_ack": Session.bad_ack,
    "recover": Session.recover,
    "select_tx": Session.select,
    "select_confirms": Session.select,
    "commit": Session.commit,
    "rollback": Session.rollback,
    "close": Session.close,
}


class Client:
    """Its connections are spread over the URLs. The prefix keeps its queues and exchanges apart from others."""

    def __init__(self, urls: list[str], prefix: str) -> None:
        self.record: Record = collections.defaultdict(list)
        self.actions: list[Action] = []  # since the last comparison
        self.sessions: dict[int, Session] = {}
        self.queues: dict[str, Step] = {}  # the declarations of the queues that exist
        self.ready: collections.Counter[str] = collections.Counter()
        self._urls, self._prefix = urls, prefix
        self._connections: dict[int, Connection] = {}
        self._probes: dict[tuple[str, int], Channel] = {}
        self._exchanges: set[str] = set()

    def session(self, number: int) -> Session:
        """Returns a channel, which is opened if necessary."""
        self._forget_ended_sessions()
        if number not in self.sessions:
            self.sessions[number] = Session(self._connection(number), f"channel {number}", self._prefix, self.record, self.actions)
        return self.sessions[number]

    def perform(self, step: Step) -> None:
        session = self.session(step.channel)
        if step.op in SESSION_OPS:
            SESSION_OPS[step.op](session, step)
        elif step.op == "publish":
            method = spec.Basic.Publish(exchange=self._qualify(step.exchange), routing_key=self._qualify(step.queue or step.key), mandatory=step.mandatory)
            session.publish(step, method, self._qualify(step.arguments))
        elif step.op == "drop":
            self.actions.append(Action(step))
            session.channel.connection.drop()
        else:
            self._change_topology(session, step)

    def observe(self) -> None:
        """Records the counts of the queues, and all that has arrived."""
        self._poll()
        probes = {queue: self._probe(queue, declaration.channel) for queue, declaration in self.queues.items()}
        for queue, probe in probes.items():
            probe.send(spec.Queue.Declare(queue=self._qualify(queue), passive=True))
        for queue, probe in probes.items():
            self._record_counts(queue, probe.response())
        self._poll()
        self._forget_ended_sessions()

    def clean_up(self) -> None:
        for connection in self._connections.values():
            connection.close()
        for queue in self.queues:
            self._probe("", 0).call(spec.Queue.Delete(queue=self._qualify(queue)))
        for exchange in self._exchanges:
            self._probe("", 0).call(spec.Exchange.Delete(exchange=self._qualify(exchange)))
        self._connection(0).close()

    def _record_counts(self, queue: str, response: spec.Queue.DeclareOk | None) -> None:
        if response is None:
            del self.queues[queue], self.ready[queue]
            self.record[Topic("counts", queue)] = []
            return
        self.ready[queue] = response.message_count
        counts = {"type": self.queues[queue].arguments["x-queue-type"], "ready": response.message_count, "consumers": response.consumer_count}
        self.record[Topic("counts", queue)] = [masks.apply(counts)]

    def _change_topology(self, session: Session, step: Step) -> None:
        succeeded = session.call(step, self._topology_method(step))
        if succeeded and step.op == "declare":
            self.queues[step.queue] = step
        if succeeded and step.op == "declare_exchange":
            self._exchanges.add(step.exchange)

    def _topology_method(self, step: Step) -> Method:
        queue, exchange, destination, arguments = self._qualify([step.queue, step.exchange, step.destination, step.arguments])
        match step.op:
            case "declare":
                return spec.Queue.Declare(queue=queue, durable=True, exclusive=step.exclusive, auto_delete=step.auto_delete, arguments=arguments)
            case "purge":
                return spec.Queue.Purge(queue=queue)
            case "delete":
                return spec.Queue.Delete(queue=queue, if_unused=step.if_unused, if_empty=step.if_empty)
            case "declare_exchange":
                return spec.Exchange.Declare(exchange=exchange, type=step.exchange, durable=True, auto_delete=step.auto_delete, arguments=arguments)
            case "delete_exchange":
                return spec.Exchange.Delete(exchange=exchange, if_unused=step.if_unused)
            case "bind" | "unbind" if queue:
                method = spec.Queue.Bind if step.op == "bind" else spec.Queue.Unbind
                return method(queue=queue, exchange=exchange, routing_key=step.key, arguments=arguments)
            case "bind" | "unbind":
                method = spec.Exchange.Bind if step.op == "bind" else spec.Exchange.Unbind
                return method(destination=destination, source=exchange, routing_key=step.key, arguments=arguments)
        raise ValueError(f"unknown op {step.op!r}")

    def _qualify(self, value: object) -> object:
        """Adds the prefix to each name of a queue or an exchange in a value."""
        match value:
            case dict():
                return {key: self._qualify(item) for key, item in value.items()}
            case list():
                return [self._qualify(item) for item in value]
            case str() if NAME.fullmatch(value):
                return self._prefix + value
        return value

    def _connection(self, channel: int) -> Connection:
        number = channel % CONNECTIONS
        if number not in self._connections or not self._connections[number].is_open:
            self._connections[number] = Connection(self._urls[number % len(self._urls)], self._receive)
        return self._connections[number]

    def _probe(self, queue: str, channel: int) -> Channel:
        """Returns an unrecorded channel for one queue, on the connection of a channel that may own the queue."""
        key = (queue, channel % CONNECTIONS)
        if key not in self._probes or not self._probes[key].is_open:
            self._probes[key] = self._connection(channel).open_channel()
        return self._probes[key]

    def _receive(self, incoming: Incoming) -> None:
        if isinstance(incoming.method, spec.Connection.Close):
            self.record[Topic("errors", detail="connection")].append(masks.apply(dict(vars(incoming.method))))

    def _poll(self) -> None:
        for connection in self._connections.values():
            connection.poll()

    def _forget_ended_sessions(self) -> None:
        for number, session in list(self.sessions.items()):
            if not session.channel.is_open:
                self.sessions.pop(number).note_end()
