package shovel_test

import (
	"bytes"
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"warren/amqp/client"
	"warren/bridge"
	"warren/bridge/shovel"
	"warren/bridge/uri"
	"warren/fsm/meta"
	"warren/test/sim/linktest"
)

// lateDelete delays a queue.delete and all that follows it.
type lateDelete struct {
	net.Conn
	mu   sync.Mutex
	held []byte
}

func (l *lateDelete) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.held == nil && !bytes.Contains(p, []byte{0, 50, 0, 40}) { // its class and method
		return l.Conn.Write(p)
	}
	l.held = append(l.held, p...)
	return len(p), nil
}

func (l *lateDelete) Close() error { return nil }

func (l *lateDelete) deliver(t *testing.T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n, err := l.Conn.Write(l.held); n == 0 || err != nil {
		t.Fatalf("delivered %d bytes: %v", n, err)
	}
}

// oneConnection is a host that has dialed already, and has no state.
type oneConnection struct {
	bridge.Host
	conn *client.Conn
}

func (h oneConnection) Dial(_ context.Context, uris []uri.URI) (*client.Conn, uri.URI, error) {
	return h.conn, uris[0], nil
}

func (oneConnection) State() []byte                      { return nil }
func (oneConnection) Save(context.Context, []byte) error { return nil }

// The new shovel has no consumer, because its destination is down.
func TestALateRemovalSparesTheMessagesOfTheNextShovel(t *testing.T) {
	onNode(t, func(t *testing.T, c *linktest.Cluster) {
		nc, err := c.DialAMQP(t.Context(), c.Node(c.Via))
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		late := &lateDelete{Conn: nc}
		conn, err := client.Open(t.Context(), late, client.Config{VHost: "/", User: "guest", Password: "guest", Heartbeat: -1})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		former := shovel.NewLink(&meta.Parameter{VHost: "/", Name: "s", Value: `{"src-uri":"amqp://","src-exchange":"amq.fanout","dest-uri":"amqp://"}`})
		if former.Remove(ctx, oneConnection{conn: conn}) == nil {
			t.Fatal("the deletion was not delayed")
		}

		c.SetParameter("shovel", "s", object{"src-uri": "amqp://", "src-exchange": "amq.fanout", "dest-uri": "amqp:///missing"})
		awaitReason(c, "a former connection")
		late.deliver(t)
		nc.Close()
		awaitReason(c, "cannot connect to the destination")
		c.Publish("amq.fanout", "", "a")
		c.SetParameter("shovel", "s", local(object{"src-exchange": "amq.fanout", "dest-queue": "out"}))
		expect(t, c.Drain("out", 1), "a")
	})
}
