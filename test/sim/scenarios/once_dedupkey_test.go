package scenarios

import (
	"bytes"
	"context"
	"maps"
	"net"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/amqp/wire"
	"warren/cluster/port"
	"warren/node/settings"
	"warren/test/sim/linktest"
)

// noExtensionNetwork hides the capabilities of links and the version of Warren, so that a node treats its peers as RabbitMQ.
type noExtensionNetwork struct{ port.Network }

func (n noExtensionNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	nc, err := n.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return noExtensionConn{nc}, nil
}

type noExtensionConn struct{ net.Conn }

func (c noExtensionConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	for _, key := range []string{wire.LinkCapability, "warren_version"} {
		copy(p, bytes.ReplaceAll(p[:n], []byte(key), []byte("_"+key[1:])))
	}
	return n, err
}

func TestDedupKeysScopedToDefinition(t *testing.T) {
	hideExtension := func(_ int, cfg *settings.Config) { cfg.Network = noExtensionNetwork{cfg.Network} }
	linktest.RunWith(t, []int{1, 1, 1}, hideExtension, func(t *testing.T, c []*linktest.Cluster) {
		host, east, west := c[0], c[1], c[2]
		for _, step := range []struct {
			edit     string
			source   *linktest.Cluster
			dedupKey string
			message  amqp091.Publishing
			want     []string
		}{
			{"the first definition", east, "message-id", amqp091.Publishing{MessageId: "1", Body: []byte("a")}, []string{"a"}},
			{"another broker", west, "message-id", amqp091.Publishing{MessageId: "1", Body: []byte("b")}, []string{"b"}},
			{"another key", west, "order", amqp091.Publishing{Headers: amqp091.Table{"order": "1"}, Body: []byte("c")}, []string{"c"}},
			{"no change", west, "order", amqp091.Publishing{Headers: amqp091.Table{"order": "1"}, Body: []byte("c")}, nil},
		} {
			step.source.DeclareQueue("in", nil)
			step.source.With(func(ch *amqp091.Channel) error { return ch.Publish("", "in", false, false, step.message) })
			step.source.AwaitReady("in", 1)
			host.SetParameter("shovel", "s", linktest.Object{
				"src-uri": step.source.URIs(), "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "out",
				"dedup-key": step.dedupKey, "src-delete-after": 1,
			})
			host.Await("the shovel to finish", func() bool { return step.source.Ready("in") == 0 && len(host.Shovels()) == 0 })
			if got := linktest.Bodies(host.Drain("out", 0)); !slices.Equal(got, step.want) {
				t.Errorf("with %s, %v arrived, want %v", step.edit, got, step.want)
			}
		}
	})
}

// The shovel is edited after the destination has accepted a message whose acknowledgement is lost.
func TestDedupKeyAppliesToRetiredBuffer(t *testing.T) {
	hideExtension := func(_ int, cfg *settings.Config) { cfg.Network = noExtensionNetwork{cfg.Network} }
	linktest.RunWith(t, []int{1, 1}, hideExtension, func(t *testing.T, c []*linktest.Cluster) {
		host, source := c[0], c[1]
		setShovel := func(key, value string) {
			host.SetParameter("shovel", "s", linktest.Object{
				"src-uri": source.URIs(), key: value, "dest-uri": "amqp://", "dest-queue": "out", "dedup-key": "message-id",
			})
		}
		setShovel("src-exchange", "amq.fanout")
		host.AwaitShovel("s", "running")
		repair := host.Stall(source)
		source.With(func(ch *amqp091.Channel) error {
			return ch.Publish("amq.fanout", "", false, false, amqp091.Publishing{MessageId: "1", Body: []byte("a")})
		})
		host.AwaitReady("out", 1)
		setShovel("src-queue", "in")
		<-time.After(10 * time.Second)
		host.Reset(source)
		repair()
		<-time.After(time.Minute)
		if got := linktest.Bodies(host.Drain("out", 1)); len(got) != 1 {
			t.Errorf("%v arrived, want one message", got)
		}
	})
}

// The values of a dedup-key are unique only in the source for which it was set.
func TestEditedExchangeSourceDropsNothing(t *testing.T) {
	type object = linktest.Object
	withDedupKey := func(key, value string) object { return object{key: value, "dedup-key": "message-id"} }
	for name, c := range map[string]struct {
		first, second object
		exchange      string // of the second message; if empty, both are in the backlog
	}{
		"another exchange":                  {withDedupKey("src-exchange", "amq.fanout"), withDedupKey("src-exchange", "amq.direct"), "amq.direct"},
		"an added key":                      {object{"src-exchange": "amq.fanout", "dest-uri": "amqp:///missing"}, withDedupKey("src-exchange", "amq.fanout"), ""},
		"an added key and another exchange": {object{"src-exchange": "amq.fanout", "dest-uri": "amqp:///missing"}, withDedupKey("src-exchange", "amq.direct"), ""},
		"a backlog without keys":            {object{"src-exchange": "amq.fanout", "dest-uri": "amqp:///missing"}, withDedupKey("src-queue", "in"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			hideExtension := func(_ int, cfg *settings.Config) { cfg.Network = noExtensionNetwork{cfg.Network} }
			linktest.RunWith(t, []int{1, 1}, hideExtension, func(t *testing.T, clusters []*linktest.Cluster) {
				host, source := clusters[0], clusters[1]
				setShovel := func(keys object) {
					definition := object{"src-uri": source.URIs(), "dest-uri": "amqp://", "dest-queue": "out"}
					maps.Copy(definition, keys)
					host.SetParameter("shovel", "s", definition)
					<-time.After(5 * time.Second)
				}
				publish := func(exchange, body string) {
					source.With(func(ch *amqp091.Channel) error {
						return ch.Publish(exchange, "", false, false, amqp091.Publishing{MessageId: "1", Body: []byte(body)})
					})
					<-time.After(time.Second)
				}
				setShovel(c.first)
				publish("amq.fanout", "a")
				if c.exchange == "" {
					publish("amq.fanout", "b")
				}
				setShovel(c.second)
				if c.exchange != "" {
					publish(c.exchange, "b")
				}
				if got := linktest.Bodies(host.Drain("out", 1)); !slices.Equal(got, []string{"a", "b"}) {
					t.Errorf("%v arrived, want a and b", got)
				}
			})
		})
	}
}

func TestAddedDedupKeyAppliesAfterBacklog(t *testing.T) {
	hideExtension := func(_ int, cfg *settings.Config) { cfg.Network = noExtensionNetwork{cfg.Network} }
	linktest.RunWith(t, []int{1, 1}, hideExtension, func(t *testing.T, c []*linktest.Cluster) {
		host, source := c[0], c[1]
		definition := linktest.Object{"src-uri": source.URIs(), "src-exchange": "amq.fanout", "dest-uri": "amqp:///missing", "dest-queue": "out"}
		setAndPublish := func(id string, bodies ...string) {
			host.SetParameter("shovel", "s", definition)
			<-time.After(5 * time.Second)
			for _, body := range bodies {
				source.With(func(ch *amqp091.Channel) error {
					return ch.Publish("amq.fanout", "", false, false, amqp091.Publishing{MessageId: id, Body: []byte(body)})
				})
			}
			<-time.After(5 * time.Second)
		}
		setAndPublish("1", "a", "b")
		maps.Copy(definition, linktest.Object{"dest-uri": "amqp://", "dedup-key": "message-id", "src-delete-after": 5})
		setAndPublish("2", "c", "repeated", "repeated")
		host.Await("the shovel to finish", func() bool { return len(host.Shovels()) == 0 })
		if got := linktest.Bodies(host.Drain("out", 0)); !slices.Equal(got, []string{"a", "b", "c"}) {
			t.Errorf("%v arrived, want a, b and c", got)
		}
	})
}
