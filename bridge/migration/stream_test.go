package migration_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/bridge/migration/streamcopy"
	"warren/internal/longtest"
	"warren/management/api"
	"warren/node/settings"
	"warren/test/sim/linktest"
	simnet "warren/test/sim/network"
)

var streamType = amqp.Table{"x-queue-type": "stream"}

// readStream returns all messages of the stream "events".
func readStream(c *linktest.Cluster) (all []amqp.Delivery) {
	c.With(func(ch *amqp.Channel) error {
		if err := ch.Qos(60_000, 0, false); err != nil {
			return err
		}
		deliveries, err := ch.Consume("events", "", false, false, false, false, amqp.Table{"x-stream-offset": "first"})
		for err == nil {
			select {
			case d := <-deliveries:
				all = append(all, d)
			case <-time.After(time.Second):
				return nil
			}
		}
		return err
	})
	return all
}

func (p brokerPair) awaitCopied() {
	p.t.Helper()
	p.warren.Await("the stream to be copied", func() bool {
		q := p.status().Queues[0]
		return q.Stream && q.State == api.LinkRunning && q.Backlog == 0
	})
}

func TestStreamCopiedOnceDespiteFaults(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		bodies := linktest.Numbered(1500)
		p.rabbit.DeclareQueue("events", streamType)
		p.rabbit.Publish("", "events", bodies[:600]...)
		p.migrate("start", p.source)
		for i, fault := range []func(){func() { p.warren.Kill(p.warren.Node(0))() }, func() { p.warren.Reset(p.rabbit) }, func() { p.rabbit.Kill(p.rabbit.Node(0))() }} {
			p.awaitCopied()
			p.rabbit.Publish("", "events", bodies[600+300*i:][:300]...)
			<-time.After(100 * time.Millisecond) // the link has copied messages after its saved position
			fault()
			<-time.After(10 * time.Second)
		}
		p.awaitCopied()
		if notes := p.migrate("finish", nil); !strings.Contains(notes, "Stop RabbitMQ") {
			t.Errorf("finish: %s", notes)
		}
		got := readStream(p.warren)
		if !slices.Equal(linktest.Bodies(got), bodies) || got[7].Headers[streamcopy.OffsetHeader] != int64(7) {
			t.Errorf("got %d messages, want %d in order, with their offsets: %v", len(got), len(bodies), got[7].Headers)
		}
	})
}

func TestRedeclaredStreamCopiedFromStart(t *testing.T) {
	for _, second := range [][]string{{"x"}, {"x", "y", "z"}} {
		withBrokers(t, func(p brokerPair) {
			p.rabbit.DeclareQueue("events", streamType)
			p.rabbit.Publish("", "events", "a", "b")
			p.migrate("start", p.source)
			p.awaitCopied()
			repair := p.warren.Cut(p.rabbit)
			p.rabbit.Do(http.MethodDelete, "/api/queues/%2F/events", nil, nil)
			p.rabbit.DeclareQueue("events", streamType)
			p.rabbit.Publish("", "events", second...)
			repair()
			want := append([]string{"a", "b"}, second...)
			p.warren.Await("the new stream to be copied", func() bool { return slices.Equal(linktest.Bodies(readStream(p.warren)), want) })
		})
	}
}

func TestStreamOfShovelIsLeftAndReported(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.DeclareQueue("events", streamType)
		p.rabbit.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "events", "dest-uri": "amqp://", "dest-queue": "orders"})
		p.rabbit.AwaitShovel("s", "running")
		p.rabbit.Publish("", "events", "once")
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.rabbit.ClearParameter("shovel", "s")
		p.awaitBlockedReason("the shovel 's'")
		<-time.After(10 * time.Second)
		if notes := p.migrate("finish", nil); strings.Contains(notes, "Stop RabbitMQ") || !strings.Contains(notes, "'events' in vhost '/' is a stream that is not copied") {
			t.Errorf("finish: %s", notes)
		}
		p.warren.AwaitReady("orders", 1)
	})
}

func TestFinishWaitsForStreamCopyDespiteAcceptedRisk(t *testing.T) {
	longtest.Require(t, "runs two brokers through a long migration")
	withBrokers(t, func(p brokerPair) {
		bodies := linktest.Numbered(20_000)
		p.rabbit.DeclareQueue("events", streamType)
		p.migrate("start", p.source)
		p.awaitCopied()
		repair := p.warren.Impair(p.rabbit.Cluster, simnet.Impairment{Latency: 200 * time.Millisecond})
		p.rabbit.Publish("", "events", bodies...)
		p.expectRefusal("finish", api.MigrationFinish{AcceptRisk: true}, "to copy")
		repair()
		p.awaitCopied()
		p.migrate("finish", api.MigrationFinish{AcceptRisk: true})
		if got := len(readStream(p.warren)); got != len(bodies) {
			t.Errorf("got %d messages, want %d", got, len(bodies))
		}
	})
}

// streamPluginNetwork is a network on which another cluster lists the stream plugin while enabled is set.
type streamPluginNetwork struct {
	network
	enabled *atomic.Bool
}

func (n streamPluginNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := n.network.Dial(ctx, addr)
	if err != nil || !n.enabled.Load() {
		return conn, err
	}
	return streamPluginConn{conn}, nil
}

type streamPluginConn struct{ net.Conn }

func (c streamPluginConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	copy(b, bytes.ReplaceAll(b[:n], []byte(`"rabbitmq_prometheus"`), []byte(`"rabbitmq_stream"    `)))
	return n, err
}

func TestCompressedBatchesAreNamedRisk(t *testing.T) {
	var enabled atomic.Bool
	enabled.Store(true)
	linktest.RunWith(t, []int{1, 1}, func(cluster int, cfg *settings.Config) {
		if cluster == 1 {
			cfg.Network = streamPluginNetwork{version3Network{cfg.Network}, &enabled}
		}
	}, func(t *testing.T, c []*linktest.Cluster) {
		const streams = 12 // more than a shortened list has
		p := newBrokerPair(t, c)
		for i := range streams - 1 {
			p.rabbit.DeclareQueue(fmt.Sprint("events", i), streamType)
		}
		p.expectRefusal("start", p.source, "add --accept-risk:\\n  queues 'events0'")
		p.source.AcceptRisk = true
		p.migrate("start", p.source)
		p.rabbit.DeclareQueue("later", streamType)
		p.awaitSide("later", api.SideWarren)
		enabled.Store(false) // the batches remain
		for command, text := range map[string]string{"status": fmt.Sprint(p.status().LeftOut), "finish": p.migrate("finish", nil)} {
			if strings.Count(text, "compressed batches") != streams || strings.Contains(text, "Stop RabbitMQ") {
				t.Errorf("%s: %s", command, text)
			}
		}
	})
}
