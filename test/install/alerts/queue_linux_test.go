package alerts

import (
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

// addHealthyQueues adds queues that no alert should name: a busy one, one with parked messages, and a stream.
func (l *lab) addHealthyQueues() {
	l.declare("busy", nil)
	l.consume("busy", 0)
	l.keepPublishing("busy", 1)
	l.declare("parked", nil)
	l.publish("parked", 1, nil)
	l.declare("stream", amqp.Table{"x-queue-type": "stream"})
	l.consume("stream", 0)
	l.publish("stream", 1, nil)
}

// startWithInvoices starts nodes with the healthy queues, and the queue "invoices" for the incident.
func (l *lab) startWithInvoices(nodes int) {
	l.start(nodes)
	l.addHealthyQueues()
	l.declare("invoices", nil)
}

func (l *lab) firesOnlyForInvoices() {
	l.t.Helper()
	l.fires(`vhost="/",queue="invoices"`)
	l.spares(`queue!="invoices"`)
}

func deadWorker(l *lab) {
	l.startWithInvoices(3)
	worker := l.consume("invoices", 0)
	l.keepPublishing("invoices", 1)
	l.watch()
	must(l.t, worker.Close())
	l.firesOnlyForInvoices()
	l.consume("invoices", 0)
	l.resolves()
}

func stuckConsumer(l *lab) {
	l.startWithInvoices(1)
	stuck := l.consume("invoices", 24*time.Hour)
	l.watch()
	l.publish("invoices", 1, nil)
	l.consume("invoices", 0)
	l.firesOnlyForInvoices()
	must(l.t, stuck.Close())
	l.resolves()
}

func slowConsumer(l *lab) {
	l.startWithInvoices(1)
	l.consume("invoices", time.Second)
	l.watch()
	l.keepPublishing("invoices", 1)
	l.firesOnlyForInvoices()
	l.consume("invoices", 0)
	l.resolves()
}

// Another queue drains faster than this one grows, so the total shrinks.
func growingBacklog(l *lab) {
	l.startWithInvoices(1)
	l.declare("draining", nil)
	ch := l.channel()
	for queue, count := range map[string]int{"invoices": 10_000, "draining": 40_000} {
		for range count {
			must(l.t, ch.Publish("", queue, false, false, amqp.Publishing{}))
		}
	}
	l.consume("draining", 100*time.Millisecond)
	l.watch()
	l.keepPublishing("invoices", 1)
	l.firesOnlyForInvoices()
	l.ctl("purge_queue", "invoices")
	l.resolves()
}

func workersNeverStarted(l *lab) {
	l.start(1)
	l.declare("invoices", nil)
	l.watch()
	l.publish("invoices", 1, nil)
	l.fires("")
	l.consume("invoices", 0)
	l.resolves()
}

func missingQueue(l *lab) {
	l.startWithInvoices(1)
	l.keepPublishing("invoices", 1)
	l.watch()
	l.ctl("delete_queue", "invoices")
	l.fires(`instance="node1"`)
	l.declare("invoices", nil)
	l.resolves()
}

func missingDeadLetterQueue(l *lab) {
	l.start(1)
	l.declare("invoices", amqp.Table{"x-message-ttl": 1, "x-dead-letter-exchange": "amq.fanout"})
	l.watch()
	l.publish("invoices", 1, nil)
	l.fires(`instance="node1"`)
}

func shovelWithoutDestination(l *lab) {
	l.startWithInvoices(1)
	destination := harness.Start(l.t, 1, "--join", "", "--disk-ballast", "0").Node(1)
	l.ctl("set_parameter", "shovel", "export",
		fmt.Sprintf(`{"src-uri": "amqp://", "src-queue": "invoices", "dest-uri": %q, "dest-queue": "invoices"}`, destination.URL()+"%2f"))
	l.keepPublishing("invoices", 1)
	l.watch()
	destination.Kill()
	l.fires(`kind="shovel",link="export"`)
	destination.Start()
	l.resolves()
}
