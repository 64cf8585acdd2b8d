package lifecycle

import (
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
)

// silentConn is a connection that neither writes nor closes once muted is set.
type silentConn struct {
	net.Conn
	muted atomic.Bool
}

func (c *silentConn) Write(b []byte) (int, error) {
	if c.muted.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (c *silentConn) Close() error {
	if c.muted.Load() {
		return nil
	}
	return c.Conn.Close()
}

// beginSlowShutdown starts a shutdown that is prolonged by a client that ignores connection.close. It returns
// once the node closes its clients.
func beginSlowShutdown(r *nodetest.Node) {
	r.T.Helper()
	socket, err := r.DialTCP("tcp", r.AMQP)
	if err != nil {
		r.T.Fatal(err)
	}
	r.T.Cleanup(func() { socket.Close() })
	idle := &silentConn{Conn: socket}
	conn, err := amqp091.DialConfig("amqp://guest:guest@"+r.AMQP, amqp091.Config{Dial: func(_, _ string) (net.Conn, error) { return idle, nil }})
	if err != nil {
		r.T.Fatal(err)
	}
	idle.muted.Store(true)
	r.Cancel()
	nodetest.Await(r.T, "the node to close its clients", conn.IsClosed)
}

// transientQueue describes a non-durable queue.
type transientQueue struct {
	name                  string
	autoDelete, exclusive bool
	args                  amqp091.Table
}

func (q transientQueue) declare(t *testing.T, ch *amqp091.Channel) {
	t.Helper()
	if _, err := ch.QueueDeclare(q.name, false, q.autoDelete, q.exclusive, false, q.args); err != nil {
		t.Errorf("declare %s: %v", q.name, err)
	}
}

// consume declares the queue, and starts a consumer with manual acknowledgements.
func (q transientQueue) consume(t *testing.T, ch *amqp091.Channel) <-chan amqp091.Delivery {
	t.Helper()
	q.declare(t, ch)
	deliveries, err := ch.Consume(q.name, "", false, false, false, false, nil)
	if err != nil {
		t.Errorf("consume %s: %v", q.name, err)
	}
	return deliveries
}

func wantDelivery(t *testing.T, deliveries <-chan amqp091.Delivery, body string) {
	t.Helper()
	select {
	case d, ok := <-deliveries:
		if !ok || string(d.Body) != body {
			t.Fatalf("delivery = %q, consumer active = %v; want %q", d.Body, ok, body)
		}
	case <-time.After(nodetest.WaitTimeout):
		t.Fatalf("%q is not delivered", body)
	}
}

func TestQueueRedeclaredDuringShutdownSurvives(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes, _ := nodetest.StartThreeVoters(t, 1)
		queues := []transientQueue{{name: "auto-delete", autoDelete: true}, {name: "exclusive", exclusive: true}}
		for i := range 10 { // each has two clients, which reconnect to different nodes
			queues = append(queues, transientQueue{name: "shared" + strconv.Itoa(i/2)})
		}
		for _, q := range queues {
			q.consume(t, nodes[0].Channel())
		}
		beginSlowShutdown(nodes[0])
		deliveries := make([]<-chan amqp091.Delivery, len(queues))
		var clients sync.WaitGroup
		for i, q := range queues {
			ch := nodes[1+i%2].AwaitReady().Channel()
			if err := ch.Qos(1, 0, false); err != nil {
				t.Fatal(err)
			}
			clients.Go(func() { deliveries[i] = q.consume(t, ch) })
		}
		clients.Wait()
		if len(nodes[0].RunErr) > 0 {
			t.Error("the declarations of unused queues waited for the end of the shutdown")
		}
		nodes[0].Stop()
		publisher := nodes[1].Channel()
		for _, q := range queues {
			nodetest.Publish(t, publisher, q.name, "m")
		}
		for _, d := range deliveries {
			wantDelivery(t, d, "m")
		}
	})
}

func TestRedeclarationDuringShutdownKeepsDeadLetters(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes, _ := nodetest.StartThreeVoters(t, 1)
		q := transientQueue{name: "q", args: amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}}
		q.declare(t, nodes[0].Channel())
		holder, ch := nodes[1].AwaitReady().Channel(), nodes[2].AwaitReady().Channel()
		nodetest.Declare(t, holder, "dead")
		nodetest.Publish(t, holder, q.name, "m")
		held, ok, err := holder.Get(q.name, false)
		if err != nil || !ok {
			t.Fatalf("basic.get = %v, %v", ok, err)
		}
		beginSlowShutdown(nodes[0])
		var client sync.WaitGroup
		client.Go(func() { q.declare(t, ch) })
		time.Sleep(100 * time.Millisecond)
		synctest.Wait()
		if err := held.Reject(false); err != nil {
			t.Fatal(err)
		}
		client.Wait()
		nodes[0].Stop()
		if got := nodetest.GetBody(t, ch, "dead"); got != "m" {
			t.Errorf("dead letter = %q, want m", got)
		}
	})
}

func TestShutdownKeepsConsumersOfOtherNodes(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes, _ := nodetest.StartThreeVoters(t, 1)
		transientQueue{name: "q"}.declare(t, nodes[0].Channel())
		ch := nodes[1].AwaitReady().Channel()
		if err := ch.Qos(1, 0, false); err != nil {
			t.Fatal(err)
		}
		deliveries, err := ch.Consume("q", "", false, false, false, false, nil)
		if err != nil {
			t.Fatal(err)
		}
		nodetest.Publish(t, ch, "q", "held")
		nodetest.Publish(t, ch, "q", "ready")
		wantDelivery(t, deliveries, "held")
		nodes[0].Stop()
		if err := ch.Ack(1, false); err != nil {
			t.Fatal(err)
		}
		wantDelivery(t, deliveries, "ready")
	})
}

func TestPassiveDeclarationDuringShutdownKeepsQueue(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes, _ := nodetest.StartThreeVoters(t, 1)
		old := nodes[0].Channel()
		transientQueue{name: "q"}.declare(t, old)
		transientQueue{name: "unused"}.declare(t, old)
		nodetest.Publish(t, old, "q", "m")
		ch := nodes[1].AwaitReady().Channel()
		beginSlowShutdown(nodes[0])
		if _, err := ch.QueueDeclarePassive("q", false, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
		nodes[0].Stop()
		if got := nodetest.GetBody(t, ch, "q"); got != "m" {
			t.Errorf("message = %q, want m", got)
		}
		nodetest.Await(t, "the unused queue to end with its node", func() bool { return nodes[1].Broker.View().Queue("/", "unused") == nil })
	})
}

func TestRedeclarationDuringShutdownKeepsAutoDeleteExchange(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes, _ := nodetest.StartThreeVoters(t, 1)
		q := transientQueue{name: "q"}
		subscribe := func(ch *amqp091.Channel, key string) <-chan amqp091.Delivery {
			if err := ch.ExchangeDeclare("x", "direct", false, true, false, false, nil); err != nil {
				t.Fatal(err)
			}
			deliveries := q.consume(t, ch)
			if err := ch.QueueBind(q.name, key, "x", false, nil); err != nil {
				t.Fatal(err)
			}
			return deliveries
		}
		subscribe(nodes[0].Channel(), "old")
		ch := nodes[1].AwaitReady().Channel()
		beginSlowShutdown(nodes[0])
		deliveries := subscribe(ch, "new")
		nodes[0].Stop()
		for _, key := range []string{"old", "new"} {
			if err := ch.Publish("x", key, false, false, amqp091.Publishing{Body: []byte(key)}); err != nil {
				t.Fatal(err)
			}
			wantDelivery(t, deliveries, key)
		}
	})
}

func TestQueueRedeclaredDuringDrainSurvives(t *testing.T) {
	for name, afterRedeclare := range map[string]func(*testing.T, *nodetest.Node){
		"stop": func(_ *testing.T, n *nodetest.Node) { n.Stop() },
		"move and stop": func(t *testing.T, n *nodetest.Node) {
			nodetest.Await(t, "the queue to move", func() bool { return n.Broker.View().Queue("/", "q").Arrived != 0 })
			n.Stop()
		},
		"revive": func(t *testing.T, n *nodetest.Node) {
			time.Sleep(2 * n.ReconcileInterval)
			if err := n.Maintenance.Revive(t.Context()); err != nil {
				t.Fatal(err)
			}
			if got := nodetest.GetBody(t, n.Channel(), "unused"); got != "kept" {
				t.Errorf("message of the unused queue = %q, want kept", got)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.RunSimulated(t, func(t *testing.T) {
				nodes, _ := nodetest.StartThreeVoters(t, 1)
				q, old := transientQueue{name: "q"}, nodes[0].Channel()
				q.declare(t, old)
				transientQueue{name: "unused"}.declare(t, old)
				nodetest.Publish(t, old, q.name, "before")
				nodetest.Publish(t, old, "unused", "kept")
				if err := nodes[0].Maintenance.Drain(t.Context()); err != nil {
					t.Fatal(err)
				}
				ch := nodes[1].AwaitReady().Channel()
				q.declare(t, ch)
				afterRedeclare(t, nodes[0])
				nodetest.Publish(t, ch, q.name, "after")
				for _, want := range []string{"before", "after"} {
					if got := nodetest.GetBody(t, ch, q.name); got != want {
						t.Errorf("message = %q, want %s", got, want)
					}
				}
			})
		})
	}
}
