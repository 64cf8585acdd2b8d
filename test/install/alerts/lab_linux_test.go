package alerts

import (
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

// lab is a cluster and a Prometheus, for the incident of one alert.
type lab struct {
	*harness.Cluster
	t          *testing.T
	alert      string
	prometheus *prometheus
	targets    []target // one for each node; the label instance is the node's name
	fired      bool
}

func newLab(t *testing.T, alert string) *lab {
	harness.Binary(t) // skips unless long tests are enabled
	t.Parallel()
	return &lab{t: t, alert: alert, prometheus: newPrometheus(t)}
}

// create creates nodes without starting them. All queues are in Raft group 1.
func (l *lab) create(nodes int, flags ...string) {
	if nodes == 1 {
		flags = append(flags, "--join", "")
	}
	l.Cluster = harness.New(l.t, nodes, flags...)
	for i := range nodes {
		node, address := l.Node(i+1), harness.FreeAddress(l.t)
		node.Env("WARREN_GROUPS=1")
		node.Flags("--metrics-listen", address, "--disk-ballast", "0")
		l.targets = append(l.targets, target{[]string{address}, object{"instance": node.Name()}})
	}
}

// boot starts the nodes of create.
func (l *lab) boot() {
	for i := range l.targets {
		l.Node(i + 1).Start()
	}
	l.WaitReady()
}

func (l *lab) start(nodes int, flags ...string) {
	l.create(nodes, flags...)
	l.boot()
}

// watch starts Prometheus, and waits until it sees the healthy cluster without the alert.
func (l *lab) watch() {
	l.t.Helper()
	l.prometheus.start(l.targets...)
	l.resolves()
}

// fires waits until the alert fires with the given label matchers.
func (l *lab) fires(labels string) {
	l.t.Helper()
	l.prometheus.await(fmt.Sprintf(`ALERTS{alertname=%q,alertstate="firing",%s}`, l.alert, labels))
	l.fired = true
}

// spares checks that the alert has never fired with the given label matchers.
func (l *lab) spares(labels string) {
	l.t.Helper()
	l.prometheus.wantNone(fmt.Sprintf(`count_over_time(ALERTS{alertname=%q,alertstate="firing",%s}[1d])`, l.alert, labels))
}

// resolves waits until the alert is neither pending nor firing.
func (l *lab) resolves() {
	l.t.Helper()
	l.prometheus.await(fmt.Sprintf(`absent(ALERTS{alertname=%q})`, l.alert))
}

// ctl runs a command on node 1.
func (l *lab) ctl(args ...string) {
	l.t.Helper()
	if out, err := l.Node(1).Ctl(args...); err != nil {
		l.t.Fatalf("ctl %v: %v: %s", args, err, out)
	}
}

// channel opens a channel on a new connection to node 1. The connection ends with the node, because an alarm may
// block an orderly close.
func (l *lab) channel() *amqp.Channel {
	l.t.Helper()
	conn, err := amqp.Dial(l.Node(1).URL())
	must(l.t, err)
	ch, err := conn.Channel()
	must(l.t, err)
	return ch
}

func (l *lab) declare(queue string, arguments amqp.Table) {
	l.t.Helper()
	_, err := l.channel().QueueDeclare(queue, true, false, false, false, arguments)
	must(l.t, err)
}

// publish sends each message after the response to the previous one, so that each is an entry of the log.
func (l *lab) publish(queue string, count int, body []byte) {
	l.t.Helper()
	ch := l.channel()
	must(l.t, ch.Confirm(false))
	for range count {
		confirm, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{Body: body})
		must(l.t, err)
		confirm.Wait()
	}
}

// keepPublishing sends five messages a second until the returned channel is closed.
func (l *lab) keepPublishing(queue string, bytes int) *amqp.Channel {
	ch := l.channel()
	go func() {
		for range time.Tick(200 * time.Millisecond) {
			if ch.Publish("", queue, false, false, amqp.Publishing{Body: make([]byte, bytes)}) != nil {
				return
			}
		}
	}()
	return ch
}

// consume runs a worker that needs the given time for each message, until the returned channel is closed.
func (l *lab) consume(queue string, work time.Duration) *amqp.Channel {
	l.t.Helper()
	ch := l.channel()
	must(l.t, ch.Qos(1, 0, false))
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	must(l.t, err)
	go func() {
		for d := range deliveries {
			select {
			case <-time.After(work):
				_ = d.Ack(false) // the channel may have been closed
			case <-l.t.Context().Done():
			}
		}
	}()
	return ch
}
