"""The rig's AMQP clients.

publish URL LEDGER [RATE [SIZE]]  publish numbered messages to six queues for at most 30 minutes; note each outcome
audit URL LEDGER                  empty those queues; fail if a confirmed message is missing, damaged or out of order
fill URL QUEUE COUNT SIZE         store a backlog
drain URL QUEUE COUNT             consume it; fail unless it is complete
stall URL QUEUE COUNT             open consumers without a prefetch limit that never read, for at most 15 minutes
"""

import itertools
import sys
import time

import pika

QUEUES = [f"ledger-{i}" for i in range(6)]
PERSISTENT = pika.BasicProperties(delivery_mode=2)


def channel(url, heartbeat=0, timeout=60):
    options = f"?heartbeat={heartbeat}&socket_timeout={timeout}&stack_timeout={timeout + 20}"
    return pika.BlockingConnection(pika.URLParameters(url + options)).channel()


def body(n, size):
    return b"%16d" % n * (int(size) // 16)


def publish(url, ledger, rate=5, size=256):
    numbers, end, declared = itertools.count(time.time_ns() // 1000), time.time() + 1800, False
    with open(ledger, "a", buffering=1) as log:
        while time.time() < end:
            try:
                ch = channel(url, heartbeat=15, timeout=3)
                ch.confirm_delivery()
                for q in [] if declared else QUEUES:
                    ch.queue_declare(q, durable=True)
                declared = True
                while time.time() < end:
                    n = next(numbers)
                    try:
                        ch.basic_publish("", QUEUES[n % 6], body(n, size), PERSISTENT, mandatory=True)
                        print("ok", time.time(), n, file=log)
                    except pika.exceptions.NackError:
                        print("nack", time.time(), n, file=log)
                    time.sleep(1 / float(rate))
            except Exception as e:  # noqa: BLE001 - pika's errors have no common base
                print("error", time.time(), repr(e)[:200], file=log)
                time.sleep(0.5)


def take(url, queue):
    ch = channel(url)
    ch.basic_qos(prefetch_count=200)
    count = ch.queue_declare(queue, passive=True).method.message_count
    for method, _, content in itertools.islice(ch.consume(queue, inactivity_timeout=120), count):
        if method is None:
            break
        assert content == body(int(content[:16]), len(content)), "a message is damaged"
        if method.delivery_tag % 50 == 0 or method.delivery_tag == count:
            ch.basic_ack(method.delivery_tag, multiple=True)
        yield int(content[:16])
    ch.connection.close()


def outcomes(ledger, kind):
    with open(ledger) as lines:
        return [line.split()[1:] for line in lines if line.startswith(kind)]


def longest_pause(ledger):
    return max(b - a for a, b in itertools.pairwise([float(t) for t, _ in outcomes(ledger, "ok")]))


def audit(url, ledger):
    confirmed = {int(n) for _, n in outcomes(ledger, "ok")}
    queues = [[n for n in take(url, q) if n in confirmed] for q in QUEUES]
    found = list(itertools.chain.from_iterable(queues))
    lost, twice, disordered = len(confirmed - set(found)), len(found) - len(set(found)), sum(q != sorted(q) for q in queues)
    print(
        f"{len(confirmed)} confirmed, {lost} lost, {twice} twice, {disordered} queues out of order; {len(outcomes(ledger, 'nack'))} nacks, "
        f"{len(outcomes(ledger, 'error'))} connection errors, longest pause {longest_pause(ledger):.1f} s"
    )
    return bool(lost or twice or disordered)


def fill(url, queue, count, size):
    ch = channel(url)
    ch.queue_declare(queue, durable=True)
    ch.tx_select()
    for n in range(int(count)):
        ch.basic_publish("", queue, body(n, size), PERSISTENT)
        if n % 100 == 99:
            ch.tx_commit()
    ch.tx_commit()


def drain(url, queue, count):
    found = set(take(url, queue))
    print(f"{len(found)} of {count} messages")
    return len(found) != int(count)


def stall(url, queue, count):
    channels = [channel(url) for _ in range(int(count))]
    for ch in channels:
        ch.basic_consume(queue, lambda *_: None)
    print("stalled", flush=True)
    time.sleep(900)


if __name__ == "__main__":
    sys.exit({f.__name__: f for f in (publish, audit, fill, drain, stall)}[sys.argv[1]](*sys.argv[2:]))
