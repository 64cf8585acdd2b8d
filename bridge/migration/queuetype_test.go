package migration_test

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/node"
	"warren/test/sim/linktest"
)

type network interface {
	Listen(ctx context.Context, addr string) (net.Listener, error)
	ListenPacket(ctx context.Context, addr string) (net.PacketConn, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// toVersion3 is a network on which the management API of another cluster identifies itself as RabbitMQ 3.
type toVersion3 struct{ network }

func (n toVersion3) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := n.network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return fromVersion3{conn}, nil
}

type fromVersion3 struct{ net.Conn }

func (c fromVersion3) Write(b []byte) (int, error) { // Read needs uncompressed responses
	return c.Conn.Write(bytes.ReplaceAll(b, []byte("Accept-Encoding: gzip"), []byte("Accept-Encoding: none")))
}

func (c fromVersion3) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	copy(b, bytes.ReplaceAll(b[:n], []byte(`"product_name":"Warren"`), []byte(`"product_name":"Rabbit"`)))
	copy(b, bytes.ReplaceAll(b[:n], []byte(`_version":"4.3.5"`), []byte(`_version":"3.12."`)))
	return n, err
}

func runFromVersion3(t *testing.T, test func(pair)) {
	linktest.RunWith(t, []int{1, 1}, func(cluster int, cfg *node.Config) {
		if cluster == 1 {
			cfg.Network = toVersion3{cfg.Network}
		}
	}, func(t *testing.T, c []*linktest.Cluster) { test(newPair(t, c)) })
}

func TestBackKeepsAnExemptionThatRabbitMQWouldNotApply(t *testing.T) {
	runFromVersion3(t, func(p pair) {
		p.old.DeclareQueue("audit", nil)
		p.old.SetPolicy("all", "^orders$", "queues", linktest.Object{"max-length": 1})
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.setRanked(p.new, "exempt", "^orders$", 1, linktest.Object{"delivery-limit": 5})
		p.new.Publish("", "orders", linktest.Numbered(20)...)
		p.do("back", api.MigrationSelection{Queues: []string{"audit"}})
		p.checkExemption()
	})
}

func TestALeaderLocatorOfVersion3KeepsAPolicyFromClassicQueues(t *testing.T) {
	limit := linktest.Object{"queue-leader-locator": "balanced", "max-length-bytes": 5}
	runFromVersion3(t, func(p pair) {
		p.setRanked(p.old, "all", "^orders", 0, limit)
		p.old.DeclareQueue("orders.log", amqp.Table{"x-queue-type": "stream"})
		if status, _ := p.new.Request(http.MethodPost, api.MigrationPath+"/start", p.source); status < 400 {
			t.Error("a policy that must reach a stream, but not a classic queue, was accepted")
			p.do("abandon", nil)
		}
		p.old.Do(http.MethodDelete, "/api/queues/%2F/orders.log", nil, nil)
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		<-time.After(10 * time.Second)
		p.new.Publish("", "orders", linktest.Numbered(20)...)
		p.checkExemption()
	})
}
