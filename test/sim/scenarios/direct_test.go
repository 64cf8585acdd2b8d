package scenarios

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/broker/peer"
)

// These tests use a single node, which leads every queue, so their clients are on the direct path.

// joiningConn can join writes, so that the node reads their frames at once.
type joiningConn struct {
	net.Conn
	mu     sync.Mutex
	toHold int
	held   []byte
}

// joinNext makes one write of the next n.
func (c *joiningConn) joinNext(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.toHold = n - 1
}

func (c *joiningConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held = append(c.held, b...)
	if c.toHold > 0 {
		c.toHold--
		return len(b), nil
	}
	_, err := c.Conn.Write(c.held)
	c.held = nil
	return len(b), err
}

func (f *fixture) openJoiningChannel() (*amqp091.Channel, *joiningConn) {
	socket := &joiningConn{Conn: must(f.dialPort(1, 5672))}
	conn := must(amqp091.DialConfig("amqp://guest:guest@node", amqp091.Config{
		Dial: func(string, string) (net.Conn, error) { return socket, nil },
	}))
	return must(conn.Channel()), socket
}

// The queue drops a message as a duplicate unless the acknowledgement has freed its key. The second acknowledgement
// puts the frames that are read with it on the direct path.
func TestDirectPublishFollowsAcknowledgement(t *testing.T) {
	simulate(t, 1, func(f *fixture) {
		ch, socket := f.openJoiningChannel()
		must(ch.QueueDeclare("jobs", true, false, false, false, amqp091.Table{"x-message-deduplication": true}))
		deliveries := must(ch.Consume("jobs", "", false, false, false, false, nil))
		publish := func(key string) {
			check(f.t, ch.Publish("", "jobs", false, false, amqp091.Publishing{Headers: amqp091.Table{"x-deduplication-header": key}}))
		}
		receive := func() (d amqp091.Delivery) {
			select {
			case d = <-deliveries:
			case <-time.After(5 * time.Second):
				f.t.Fatal("a publish has overtaken the acknowledgement that frees its key")
			}
			return d
		}
		publish("same")
		first := receive()
		for round := range 9 {
			publish(fmt.Sprint("other", round))
			second := receive()
			socket.joinNext(3 - round%3)
			check(f.t, first.Ack(false))
			synctest.Wait()
			publish("same")
			synctest.Wait()
			check(f.t, second.Ack(false))
			first = receive()
		}
	})
}

func TestDirectGetFollowsPublishAndRequeue(t *testing.T) {
	simulate(t, 1, func(f *fixture) {
		ch, socket := f.openJoiningChannel()
		must(ch.QueueDeclare("jobs", true, false, false, false, nil))
		get := func(want string) amqp091.Delivery {
			f.t.Helper()
			d, _, err := ch.Get("jobs", false)
			if err != nil || string(d.Body) != want {
				f.t.Fatalf("got %.20q, %v; want %.20q", d.Body, err, want)
			}
			return d
		}
		for _, body := range []string{"first", "second", strings.Repeat("lent", peer.LendAbove/2), "last"} {
			socket.joinNext(2)
			check(f.t, ch.Publish("", "jobs", false, false, amqp091.Publishing{Body: []byte(body)}))
			d := get(body)
			socket.joinNext(2)
			check(f.t, d.Reject(true))
			check(f.t, get(body).Ack(false))
			get("")
		}
	})
}

func TestDirectGetHonoursRevokedPermission(t *testing.T) {
	simulate(t, 1, func(f *fixture) {
		ch, _ := f.openJoiningChannel()
		must(ch.QueueDeclare("jobs", true, false, false, false, nil))
		for range 3 {
			_, _, err := ch.Get("jobs", false)
			check(f.t, err)
		}
		f.mustRequest("PUT", "permissions/%2F/guest", `{"configure": ".*", "write": ".*", "read": "other"}`)
		_, _, err := ch.Get("jobs", false)
		if e, ok := errors.AsType[*amqp091.Error](err); !ok || e.Code != amqp091.AccessRefused {
			f.t.Errorf("get = %v, want ACCESS_REFUSED", err)
		}
	})
}
