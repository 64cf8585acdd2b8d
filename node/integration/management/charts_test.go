package management

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/frontend/stream/wire"
	"warren/internal/simtime"
	"warren/management/api"
	"warren/mq"
	"warren/mq/chunk"
	"warren/node/nodetest"
)

// knownSamples returns the samples of a metric that lie between two times, and fails the test if one is unknown.
func knownSamples(r *nodetest.Node, ref api.ObjectRef, metric string, step int64, from, to time.Time) (all []int64) {
	r.T.Helper()
	want, until := api.Range{Age: 60 * step, Step: step}, time.Now().Unix()-1
	trend := r.History.Trends(r.T.Context(), []api.ObjectRef{ref}, api.Ranges{Until: until, Lengths: want, Rates: want, Node: want, Idle: true})[0][metric]
	for i, at := 0, until/step*step; at-step >= from.Unix(); i, at = i+1, at-step {
		if at > to.Unix() {
			continue
		}
		if i >= len(trend.Past) || trend.Doubt.At(i) != 0 {
			r.T.Fatalf("%s: %s of %+v is unknown %d s before the failure: %+v", r.Config.Name, metric, ref, to.Unix()-at, trend)
		}
		all = append(all, trend.Past[i])
	}
	return all
}

func TestChartsHaveAGapOnlyWhereALostNodeCounted(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		_, nodes := nodetest.StartOnOwnHosts(t, 3)
		nodetest.DeclareFilledQueue(t, nodes[0].Channel(), "idle", nil, 2, 0)
		time.Sleep(30 * time.Second)
		nodes[2].Kill()
		time.Sleep(10 * time.Second)
		from := time.Now()
		time.Sleep(20 * time.Second)

		cluster := api.ObjectRef{Kind: api.ObjectCluster}
		if got := knownSamples(nodes[0], cluster, "messages_ready", 5, from, time.Now()); len(got) == 0 || slices.Min(got) != 2 {
			t.Errorf("since the failure, the cluster has had %v messages, want 2", got)
		}

		ranges := api.Ranges{Until: time.Now().Unix() - 1, Lengths: api.Range{Age: 60, Step: 5}, Idle: true}
		trend := nodes[0].History.Trends(t.Context(), []api.ObjectRef{cluster}, ranges)[0]["messages_ready"]
		if gap := trend.Doubt.At(8); gap != api.NodeDown {
			t.Errorf("the time before the failure has the gap %v: %+v", gap, trend)
		}
	})
}

func TestStreamHasRates(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		must := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		_, nodes := nodetest.StartOnOwnHosts(t, 2)
		nodes[0].DeclareStream("events", amqp091.Table{})
		ch := nodes[1].Channel()
		must(nil, ch.Qos(100, 0, false))
		deliveries, err := ch.Consume("events", "", false, false, false, false, nil)
		must(nil, err)
		conn, err := nodes[0].DialTCP("tcp", nodes[0].Stream)
		must(nil, err)
		defer conn.Close()
		c, err := wire.Connect(conn, "guest", "guest", "/")
		must(nil, err)
		must(c.Call(&wire.DeclarePublisher{Stream: "events"}))
		must(c.Call(&wire.Subscribe{Stream: "events", Offset: wire.OffsetSpec{Type: wire.OffsetNext}, Credit: 1000}))
		time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(1500 * time.Millisecond))) // so that no publish coincides with a tick
		const seconds, body = 20, "\x00\x53\x75\xa0\x01x"
		for id := range uint64(seconds) {
			next := time.Now().Add(time.Second)
			nodetest.Publish(t, ch, "events", "x")
			entry := chunk.AppendEntry(nil, []byte(body))
			must(nil, c.Send(&wire.Publish{Entries: []mq.StreamEntry{{ID: 2 * id, Entry: entry}, {ID: 2*id + 1, Entry: entry}}}))
			for range 3 {
				must(nil, (<-deliveries).Ack(false))
			}
			time.Sleep(time.Until(next))
		}

		for fields, want := range map[string]float64{
			"publish": 3 * seconds, "deliver": 3 * seconds, "ack": 3 * seconds, "deliver_no_ack": 3 * seconds,
			"publish_details rate": 3, "deliver_get_details rate": 6,
		} {
			for _, path := range []string{"/api/queues/%2F/events", "/api/overview"} {
				if got := apiField(nodes[0], path, "message_stats "+fields); got != want {
					t.Errorf("%s: %s = %v, want %v", path, fields, got, want)
				}
			}
		}
		if got := nodes[1].History.Rank(t.Context(), "message_stats.deliver_get_details.rate"); got[nodes[1].Broker.View().Queue("/", "events").ID] != 6 {
			t.Errorf("the ranking by deliveries is %v, want 6", got)
		}
		if got := apiField(nodes[1], "/api/warren/findings", "queues in_rate"); got == nil || got.(float64) < 1 || got.(float64) > 3 {
			t.Errorf("the busiest queue receives %v messages per second, want up to 3", got)
		}
		for _, f := range diagnose(nodes[1]).Findings {
			if f.Object == "events" {
				t.Errorf("a working stream has the finding %s", f.Kind)
			}
		}
		wantMapEdges(nodes[1], "publisher:TestStreamHasRates exchange: 1", "publisher:guest@127.0.0.1 queue:events 2",
			"queue:events consumer:TestStreamHasRates 3", "queue:events consumer:guest@127.0.0.1 3", "exchange: queue:events ?")
	})
}

func TestLinksHaveOwnEdgesOnMap(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		_, nodes := nodetest.StartOnOwnHosts(t, 1)
		n, ch := nodes[0], nodes[0].Channel()
		for _, queue := range []string{"a", "b", "c", "d"} {
			nodetest.Declare(t, ch, queue)
		}
		for _, name := range []string{"ac", "bc", "bd"} {
			value := fmt.Sprintf(`{"value":{"src-uri":"amqp://","src-queue":%q,"dest-uri":"amqp://","dest-queue":%q}}`, name[:1], name[1:])
			n.API("guest").Must(t, "PUT", "/api/parameters/shovel/%2F/"+name, value)
		}
		time.Sleep(5*time.Second + time.Until(time.Now().Truncate(time.Second).Add(500*time.Millisecond)))
		for range 15 {
			if err := ch.Publish("", "a", false, false, amqp091.Publishing{}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		wantMapEdges(n, "publisher:TestLinksHaveOwnEdgesOnMap exchange: 1", "exchange: queue:a 1",
			"queue:a consumer:shovel 'ac' in vhost '/' 1", "publisher:shovel 'ac' in vhost '/' queue:c 1",
			"queue:b consumer:shovel 'bc' in vhost '/' 0", "publisher:shovel 'bc' in vhost '/' queue:c 0",
			"queue:b consumer:shovel 'bd' in vhost '/' 0", "publisher:shovel 'bd' in vhost '/' queue:d 0")
	})
}

// wantMapEdges compares the edges on the map of the vhost "/" with lines of the form "from to rate".
func wantMapEdges(r *nodetest.Node, want ...string) {
	r.T.Helper()
	var m struct {
		Edges []struct {
			From, To string
			Rate     *float64
		}
	}
	getJSON(r, "/api/warren/map/%2F", &m)
	var got []string
	for _, e := range m.Edges {
		rate := "?"
		if e.Rate != nil {
			rate = fmt.Sprint(*e.Rate)
		}
		got = append(got, e.From+" "+e.To+" "+rate)
	}
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		r.T.Errorf("edges:\n got %q\nwant %q", got, want)
	}
}
