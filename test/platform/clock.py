"""Runs in the guest, and steps its clock. After each step, a new message with a TTL or a delay of 3 s must take about 3 s."""

import socket
import sys
import time

import pika

assert socket.gethostname() == "guest", "this changes the clock: run it only in the guest"
ch = pika.BlockingConnection().channel()
ch.confirm_delivery()
ch.queue_declare("due", durable=True)
ch.queue_declare(
    "ttl", durable=True, arguments={"x-message-ttl": 3000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "due"}
)
ch.queue_declare("unused", durable=True, arguments={"x-expires": 1800000})
ch.exchange_declare("delay", "x-delayed-message", durable=True, arguments={"x-delayed-type": "fanout"})
ch.queue_bind("due", "delay")
right = True
for step in 0, 86400, -86400, -3600, 3600:
    time.clock_settime(time.CLOCK_REALTIME, time.time() + step)
    ch.queue_purge("due")
    start, took = time.monotonic(), {}
    ch.basic_publish("", "ttl", "ttl", pika.BasicProperties(delivery_mode=2))
    ch.basic_publish("delay", "", "delay", pika.BasicProperties(delivery_mode=2, headers={"x-delay": 3000}))
    while len(took) < 2 and time.monotonic() < start + 20:
        if body := ch.basic_get("due", auto_ack=True)[2]:
            took[body.decode()] = round(time.monotonic() - start, 1)
        time.sleep(0.1)
    print(f"after a step of {step} s: {took}")
    right = right and len(took) == 2 and min(took.values()) >= 2.9
ch.queue_declare("unused", passive=True)
sys.exit(not right)
