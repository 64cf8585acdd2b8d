"""Qpid Proton for Python, controlled as ../remote.py describes."""

import sys
import threading

from proton import Delivery, Event, Message, Sender
from proton.handlers import MessagingHandler
from proton.reactor import ApplicationEvent, Container, EventInjector


def report(*words: object) -> None:
    print("event", *words, flush=True)


class Client(MessagingHandler):
    def __init__(self) -> None:
        super().__init__(prefetch=100)
        self._senders: dict[str, Sender] = {}
        self._bodies: dict[Delivery, str] = {}

    def on_start(self, event: Event) -> None:
        self._container = event.container
        injector = EventInjector()
        event.container.selectable(injector)

        def read() -> None:
            for line in sys.stdin:
                injector.trigger(ApplicationEvent("command", subject=line.split()))

        threading.Thread(target=read, daemon=True).start()

    def on_command(self, event: ApplicationEvent) -> None:
        match event.subject:
            case "connect", port:
                self._senders.clear()
                self._connection = self._container.connect(
                    f"amqp://127.0.0.1:{port}", user="guest", password="guest", allow_insecure_mechs=True, reconnect=False
                )
            case "subscribe", address:
                self._container.create_receiver(self._connection, address)
            case "send", address, body:
                if address not in self._senders:
                    self._senders[address] = self._container.create_sender(self._connection, address)
                message = Message(body.encode(), inferred=True, durable=True, correlation_id="order", properties={"colour": "red"})
                self._bodies[self._senders[address].send(message)] = body
            case ("flush",):
                report("done", "flush")
            case ("close",):
                self._connection.close()

    def on_connection_opened(self, _: Event) -> None:
        report("done", "connect")

    def on_connection_closed(self, _: Event) -> None:
        report("done", "close")

    def on_link_opened(self, event: Event) -> None:
        if event.link.is_receiver:
            report("done", "subscribe")

    def on_message(self, event: Event) -> None:
        message = event.message
        report("message", bytes(message.body).decode(), message.correlation_id, message.properties["colour"])

    def on_settled(self, event: Event) -> None:
        if event.link.is_sender:
            state, body = event.delivery.remote_state, self._bodies.pop(event.delivery)
            report(*(("accepted", body) if state == Delivery.ACCEPTED else ("failed", state, body)))

    def on_link_closing(self, event: Event) -> None:
        report("failed", event.type, event.link.remote_condition)

    on_link_error = on_link_closing

    def on_transport_error(self, event: Event) -> None:
        report("failed", event.transport.condition)


if __name__ == "__main__":
    Container(Client()).run()
