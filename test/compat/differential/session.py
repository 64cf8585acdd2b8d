"""One channel of a program: its consumers, deliveries, confirms and transaction."""

from typing import NamedTuple

import masks
from pika import spec
from pika.amqp_object import Method
from record import Record, Topic, describe
from steps import Step
from wire import Connection, Incoming

UNKNOWN_TAG = 9999


class Delivery(NamedTuple):
    """Names a delivery on both brokers. Its tag cannot, because different queues deliver in any order."""

    queue: str
    holder: str  # the consumer's label, or "get"
    number: int


class Action(NamedTuple):
    """A step that has taken effect. A settlement has one action for each delivery."""

    step: Step
    delivery: Delivery | None = None


class Session:
    def __init__(self, connection: Connection, name: str, prefix: str, record: Record, actions: list[Action]) -> None:
        self.consumers: dict[str, Step] = {}
        self.unsettled: dict[Delivery, int] = {}  # with their tags
        self.uncommitted: list[Action] = []
        self.prefetch = 0
        self._name, self._prefix, self._record, self._actions = name, prefix, record, actions
        self._mode = ""  # the op that selected transactions or confirms
        self._tags: dict[Delivery, int] = {}
        self._requests: dict[str, Step] = {}  # by holder
        self._unconfirmed: dict[int, Topic] = {}
        self._published = 0
        self._settled_tag = UNKNOWN_TAG
        self.channel = connection.open_channel(self._receive)

    def call(self, step: Step, method: Method) -> bool:
        """Records the response to a method, and reports whether there was one."""
        self._actions.append(Action(step))
        response = self.channel.call(method)
        if response:
            counts = {name: value for name, value in vars(response).items() if name == "message_count"}
            self._record[Topic("responses", step.queue, step.op)].append({"method": response.NAME} | counts)
        return response is not None

    def publish(self, step: Step, method: spec.Basic.Publish, headers: dict) -> None:
        properties = spec.BasicProperties(delivery_mode=2, headers=headers or None, priority=step.priority, expiration=step.expiration)
        if "BCC" in headers:
            properties.type = masks.HAS_BLIND_KEYS
        for i in range(step.count):
            label = f"{step.label}.{i}"
            self.channel.send(method)
            self.channel.send_content(properties, label.encode() + b" " * step.padding)
            if self._mode == "select_confirms":
                self._published += 1
                self._unconfirmed[self._published] = Topic("confirms", detail=label)
        self._note(Action(step))

    def qos(self, step: Step) -> None:
        self.prefetch = step.prefetch or 0
        self.call(step, spec.Basic.Qos(prefetch_count=self.prefetch))

    def consume(self, step: Step) -> None:
        if step.prefetch is not None:
            self.qos(step)
        self.consumers[step.label] = self._requests[step.label] = step
        arguments = {} if step.priority is None else {"x-priority": step.priority}
        queue = self._prefix + step.queue
        self.call(step, spec.Basic.Consume(queue=queue, consumer_tag=step.label, no_ack=step.no_ack, exclusive=step.exclusive, arguments=arguments))

    def cancel(self, step: Step) -> None:
        if self.consumers:
            consumer = self.consumers.pop(list(self.consumers)[step.pick % len(self.consumers)])
            self.call(Step("cancel", queue=consumer.queue), spec.Basic.Cancel(consumer.label))

    def get(self, step: Step) -> None:
        self._requests["get"] = step
        self.call(step, spec.Basic.Get(queue=self._prefix + step.queue, no_ack=step.no_ack))

    def covered_by(self, step: Step) -> list[Delivery]:
        """Returns the deliveries that a step would settle."""
        deliveries = sorted(self.unsettled)
        if step.everything or not deliveries:
            return deliveries
        picked = deliveries[step.pick % len(deliveries)]
        if step.multiple:
            return [delivery for delivery in deliveries if self._tags[delivery] <= self._tags[picked]]
        return [picked]

    def settle(self, step: Step) -> None:
        deliveries = self.covered_by(step)
        if not deliveries:
            return
        self._settled_tag = max(self.unsettled.pop(delivery) for delivery in deliveries)
        for delivery in deliveries:
            self._note(Action(step, delivery))
        tag, multiple = (0, True) if step.everything else (self._settled_tag, step.multiple)
        methods = {"ack": spec.Basic.Ack(tag, multiple), "nack": spec.Basic.Nack(tag, multiple, step.requeue), "reject": spec.Basic.Reject(tag, step.requeue)}
        self.channel.send(methods[step.op])

    def bad_ack(self, step: Step) -> None:
        """Acknowledges a delivery again, or one that never existed."""
        self._actions.append(Action(step))
        self.channel.call(spec.Basic.Ack(self._settled_tag, step.multiple))  # returns when the broker closes the channel

    def recover(self, step: Step) -> None:
        self._requeue_all("recover")
        self.call(step, spec.Basic.Recover(requeue=True))

    def select(self, step: Step) -> None:
        if not self._mode:
            self._mode = step.op
            self.call(step, spec.Tx.Select() if step.op == "select_tx" else spec.Confirm.Select())

    def commit(self, step: Step) -> None:
        if self._mode == "select_tx":
            self._actions += self.uncommitted
            self.uncommitted = []
            self.call(step, spec.Tx.Commit())

    def rollback(self, step: Step) -> None:
        if self._mode == "select_tx":
            self._discard_transaction()
            self.call(step, spec.Tx.Rollback())

    def close(self, step: Step) -> None:
        self.call(step, spec.Channel.Close(200, "", 0, 0))
        self.channel.is_open = False

    def note_end(self) -> None:
        """Notes what the end of the channel has done."""
        self._discard_transaction()
        self._requeue_all("close")
        self._actions += [Action(Step("cancel", queue=consumer.queue)) for consumer in self.consumers.values()]

    def _discard_transaction(self) -> None:
        self.unsettled |= {delivery: self._tags[delivery] for _, delivery in self.uncommitted if delivery}
        self.uncommitted, self._settled_tag = [], UNKNOWN_TAG

    def _requeue_all(self, op: str) -> None:
        self._actions += [Action(Step(op, requeue=True), delivery) for delivery in self.unsettled]
        self.unsettled = {}

    def _note(self, action: Action) -> None:
        (self.uncommitted if self._mode == "select_tx" else self._actions).append(action)

    def _receive(self, incoming: Incoming) -> None:
        method = incoming.method
        match method:
            case spec.Basic.Deliver():
                self._receive_delivery(method.consumer_tag, incoming)
            case spec.Basic.GetOk():
                self._receive_delivery("get", incoming)
            case spec.Basic.Return():
                self._record[Topic("returns", detail=self._name)].append(describe(incoming, self._prefix))
            case spec.Basic.Ack() | spec.Basic.Nack():
                self._receive_confirm(method)
            case spec.Basic.Cancel():
                self.consumers.pop(method.consumer_tag, None)
                self._record[Topic("cancellations", detail=method.consumer_tag)].append(method.NAME)
            case spec.Channel.Close():
                self._record[Topic("errors", detail=self._name)].append(masks.apply(dict(vars(method))))

    def _receive_delivery(self, holder: str, incoming: Incoming) -> None:
        request = self._requests[holder]
        received = self._record[Topic("deliveries", request.queue, holder)]
        received.append(masks.apply(describe(incoming, self._prefix)))
        if not request.no_ack:
            delivery = Delivery(request.queue, holder, len(received))
            self.unsettled[delivery] = self._tags[delivery] = incoming.method.delivery_tag

    def _receive_confirm(self, method: spec.Basic.Ack | spec.Basic.Nack) -> None:
        tags = [tag for tag in self._unconfirmed if tag <= method.delivery_tag] if method.multiple else [method.delivery_tag]
        for tag in tags:
            self._record[self._unconfirmed.pop(tag, Topic("stray confirms"))].append(method.NAME)
