package integration

import (
	"context"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/settings"
	"warren/test/sim/linktest"
	"warren/test/sim/network"
)

// meteredNetwork counts dials, and the bytes that are read from dialled connections.
type meteredNetwork struct {
	*network.Host
	bytes, dials *atomic.Int64
}

func (n meteredNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	n.dials.Add(1)
	c, err := n.Host.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return meteredConn{c, n.bytes}, nil
}

type meteredConn struct {
	net.Conn
	bytes *atomic.Int64
}

func (c meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.bytes.Add(int64(n))
	return n, err
}

// congestingMiB exceeds what a link reads ahead: the pump and the connection hold 8 MiB each.
const congestingMiB = 22

// withBlockedLink runs a test with an exchange link whose destination is full. congest fills the link's connection.
func withBlockedLink(t *testing.T, test func(t *testing.T, up, down *linktest.Cluster, meter meteredNetwork, congest func())) {
	meter := meteredNetwork{bytes: new(atomic.Int64), dials: new(atomic.Int64)}
	configure := func(_ int, cfg *settings.Config) {
		cfg.Network = meteredNetwork{cfg.Network.(*network.Host), meter.bytes, meter.dials}
	}
	linktest.RunWith(t, []int{1, 1}, configure, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		down.DeclareQueue("full", amqp091.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
		bindOutQueue(down, "a")
		down.Bind("full", "k", "x")
		federate(down, up, object{})
		down.AwaitFederation(1)
		test(t, up, down, meter, func() {
			up.Publish("x", "k", "small")
			for range congestingMiB {
				up.Publish("x", "k", strings.Repeat("a", 1<<20))
			}
		})
	})
}

func TestBlockedLinkUpdatesBindingsWithoutReadAhead(t *testing.T) {
	withBlockedLink(t, func(t *testing.T, up, down *linktest.Cluster, meter meteredNetwork, congest func()) {
		congest()
		<-time.After(6 * time.Second) // includes a check of the sentinel
		down.Bind("out", "b", "x")
		awaitRelayBindings(up, "a", "b", "k")
		if n := meter.bytes.Load() >> 20; n >= congestingMiB {
			t.Errorf("the link has read %d MiB", n)
		}
	})
}

func TestBlockedLinkLimitsRedials(t *testing.T) {
	withBlockedLink(t, func(t *testing.T, up, down *linktest.Cluster, meter meteredNetwork, congest func()) {
		congest()
		up.Do(http.MethodPut, "/api/vhost-limits/%2F/max-connections", object{"value": 1}, nil)
		before := meter.dials.Load()
		for i := range 20 {
			down.DeclareExchange(strconv.Itoa(i), "direct")
			<-time.After(50 * time.Millisecond)
		}
		down.Bind("out", "b", "x")
		awaitRelayBindings(up, "a", "b", "k")
		if n := meter.dials.Load() - before; n > 2 {
			t.Errorf("the link has dialled %d times", n)
		}
	})
}
