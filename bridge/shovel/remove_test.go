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
	"warren/bridge/pump"
	"warren/bridge/shovel"
	"warren/bridge/uri"
	"warren/fsm/meta"
	"warren/test/sim/linktest"
)

// delayedConn delays the write of one AMQP method, and all later writes.
type delayedConn struct {
	net.Conn
	method       []byte // the class ID and method ID to delay
	mu           sync.Mutex
	delayedBytes []byte
}

func (c *delayedConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.delayedBytes == nil && !bytes.Contains(p, c.method) {
		return c.Conn.Write(p)
	}
	c.delayedBytes = append(c.delayedBytes, p...)
	return len(p), nil
}

func (c *delayedConn) Close() error { return nil }

func (c *delayedConn) flushDelayed(t *testing.T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n, err := c.Conn.Write(c.delayedBytes); n == 0 || err != nil {
		t.Fatalf("wrote %d delayed bytes, err = %v; want a delayed write", n, err)
	}
}

var queueDelete, basicNack = []byte{0, 50, 0, 40}, []byte{0, 60, 0, 120}

// connectWithDelay opens a connection that delays a method.
func connectWithDelay(t *testing.T, c *linktest.Cluster, method []byte) (*client.Conn, *delayedConn) {
	nc, err := c.DialAMQP(t.Context(), c.Node(c.Via))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nc.Close() })
	delayed := &delayedConn{Conn: nc, method: method}
	conn, err := client.Open(t.Context(), delayed, client.Config{VHost: "/", User: "guest", Password: "guest", Heartbeat: -1})
	if err != nil {
		t.Fatal(err)
	}
	return conn, delayed
}

// fixedConnHost is a stateless host whose Dial always returns conn.
type fixedConnHost struct {
	bridge.Host
	conn *client.Conn
}

func (h fixedConnHost) Dial(_ context.Context, uris []uri.URI) (*client.Conn, uri.URI, error) {
	return h.conn, uris[0], nil
}

func (fixedConnHost) View() (*meta.View, <-chan struct{}) { return meta.New().View(), nil }
func (fixedConnHost) Report(func(*bridge.Progress))       {}
func (fixedConnHost) State() []byte                       { return nil }
func (fixedConnHost) Save(context.Context, []byte) error  { return nil }

// The new shovel has no consumer, because its destination is down.
func TestDelayedRemovalKeepsNextShovelMessages(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.DeclareQueue(shovel.BufferName("", "/", "s"), nil)
		conn, delayed := connectWithDelay(t, c, queueDelete)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		oldLink := shovel.NewLink(&meta.Parameter{VHost: "/", Name: "s", Value: `{"src-uri":"amqp://","src-exchange":"amq.fanout","dest-uri":"amqp://"}`})
		if oldLink.Remove(ctx, fixedConnHost{conn: conn}) == nil {
			t.Fatal("the deletion was not delayed")
		}

		c.SetParameter("shovel", "s", object{"src-uri": "amqp://", "src-exchange": "amq.fanout", "dest-uri": "amqp:///missing"})
		awaitTerminationReason(c, "a former connection")
		delayed.flushDelayed(t)
		delayed.Conn.Close()
		awaitTerminationReason(c, "cannot connect to the destination")
		c.Publish("amq.fanout", "", "a")
		c.SetParameter("shovel", "s", localShovel(object{"src-exchange": "amq.fanout", "dest-queue": "out"}))
		expectBodies(t, c.Drain("out", 1), "a")
	})
}

// A stopping pump cancels its consumer before it requeues, and if-empty counts only ready messages.
func TestRemovalKeepsMessagesOfStoppingPump(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.DeclareQueue("buffer", nil)
		c.DeclareQueue("full", map[string]any{"x-max-length": 1, "x-overflow": "reject-publish"})
		c.Publish("", "full", "first")
		c.Publish("", "buffer", "a")
		source, delayed := connectWithDelay(t, c, basicNack)
		other, _ := connectWithDelay(t, c, basicNack)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_ = pump.Run(ctx, fixedConnHost{}, &pump.Ends{Source: source, Destination: other},
			pump.Config{Queue: "buffer", Buffer: true, ToQueue: "full", AtLeastOnce: true})
		if pump.DeleteEmpty(t.Context(), other, "buffer") == nil {
			t.Fatal("the queue was deleted")
		}
		delayed.flushDelayed(t)
		expectBodies(t, c.Drain("buffer", 1), "a")
	})
}

func TestRecreatedShovelForwardsOldBacklog(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.SetParameter("shovel", "s", object{"src-uri": "amqp://", "src-exchange": "amq.fanout", "dest-uri": "amqp:///missing", "dest-queue": "out"})
		awaitTerminationReason(c, "cannot connect to the destination")
		c.Publish("amq.fanout", "", "backlog")
		c.ClearParameter("shovel", "s")
		<-time.After(time.Minute)
		c.SetParameter("shovel", "s", localShovel(object{"src-queue": "in", "dest-queue": "out"}))
		c.AwaitShovel("s", "running")
		c.Publish("", "in", "new")
		expectBodies(t, c.Drain("out", 2), "backlog", "new")
	})
}
