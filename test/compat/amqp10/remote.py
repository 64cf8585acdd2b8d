"""Remote control of the programs in drivers/, so that one test runs with every client library.

A program reads one command per line, and prints events that begin with the word "event".

  command                    event
  connect PORT [transacted]  done connect
  subscribe ADDRESS          done subscribe; then, for each message that it accepts: message BODY CORRELATION-ID COLOUR
  send ADDRESS BODY          accepted BODY. The message has the correlation ID "order" and the property colour=red
  flush                      done flush, after all earlier events
  close                      done close

Only JMS has transacted sessions. They have the commands "commit" and "rollback", and take a message only on
"receive ADDRESS", which adds the event "attempt NUMBER REDELIVERED". The options of their URI may follow
"transacted". Any other outcome, and the loss of a link, is the event "failed".
"""

import collections
import pathlib

import programs

DRIVERS = pathlib.Path(__file__).parent / "drivers"
PATIENCE = 60  # seconds to wait for one event


class Connection:
    """The connection of a program, which has one at a time."""

    def __init__(self, program: programs.Program) -> None:
        self._program = program
        self._events: dict[str, collections.deque[list[str]]] = collections.defaultdict(collections.deque)

    def command(self, *words: object) -> None:
        self._program.tell(" ".join(map(str, words)))

    def expect(self, name: str) -> list[str]:
        """Returns the words of the next event with this name."""
        while not self._events[name]:
            _, event, *words = self._program.await_line("event ", PATIENCE).split(" ")
            del self._program.lines[:-50]  # a failure shows only recent output
            assert event != "failed", " ".join(words)
            self._events[event].append(words)
        return self._events[name].popleft()

    def request(self, name: str, *words: object) -> None:
        """Sends a command and waits until it is done."""
        self.command(name, *words)
        assert self.expect("done") == [name]

    def send(self, address: str, body: str) -> None:
        """Sends a message and waits until it is accepted."""
        self.command("send", address, body)
        assert self.expect("accepted") == [body]

    def messages(self) -> list[list[str]]:
        """Returns the words of the messages that have arrived and that expect has not returned."""
        self.request("flush")
        return list(self._events.pop("message", []))
