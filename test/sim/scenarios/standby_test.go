package scenarios

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	mqttwire "warren/frontend/mqtt/wire"
	"warren/frontend/stream/wire"
	"warren/management/api"
	"warren/mq"
	"warren/mq/chunk"
	"warren/node/settings"
	"warren/test/sim/cluster"
	"warren/test/sim/linktest"
)

// simulateStandby runs a test on a primary of one node, and on its standby.
func simulateStandby(t *testing.T, test func(t *testing.T, east, west *fixture)) {
	simulateSites(t, 2, func(t *testing.T, sites []*fixture) { test(t, sites[0], sites[1]) })
}

// simulateSites runs a test on clusters of one node, of which the second follows the first.
func simulateSites(t *testing.T, count int, test func(*testing.T, []*fixture)) {
	listen := func(_ int, cfg *settings.Config) {
		cfg.MQTT.Listen, cfg.Stream.Listen = openPort(cfg, mqttPort), openPort(cfg, streamPort)
	}
	linktest.RunWith(t, slices.Repeat([]int{1}, count), listen, func(t *testing.T, c []*linktest.Cluster) {
		var sites []*fixture
		for _, site := range c {
			sites = append(sites, &fixture{site, t})
		}
		sites[0].Do("PUT", "/api/users/copier", linktest.Object{"password": "secret", "tags": "standby"}, nil)
		sites[1].follow(sites[0])
		test(t, sites)
	})
}

func (f *fixture) standby(verb string, args []string, flags ...string) {
	f.t.Helper()
	req := api.Request{Verb: "standby " + verb, Args: args, Seconds: 300, Options: map[string]string{}}
	for _, flag := range flags {
		req.Options[flag] = "true"
	}
	f.Do("POST", api.ControlPath, req, nil)
}

func (f *fixture) feedURLs() []string {
	return []string{"http://copier:secret@" + cluster.HTTPAddress(f.Node(0))}
}

func (f *fixture) follow(primary *fixture, flags ...string) {
	f.t.Helper()
	f.standby("follow", primary.feedURLs(), append(flags, "allow-http")...)
	f.awaitRound()
}

func (f *fixture) standbyStatus() api.Standby {
	var status struct{ Standby api.Standby }
	f.Do("GET", "/api/warren/status", nil, &status)
	return status.Standby
}

func (f *fixture) awaitRound() {
	f.t.Helper()
	nowMs := time.Now().UnixMilli()
	f.Await("a round", func() bool { return f.standbyStatus().PointMs > nowMs })
}

// failOver promotes f after its primary was cut off for a while.
func (f *fixture) failOver(primary *fixture, outage time.Duration) (repair func()) {
	f.t.Helper()
	f.awaitRound()
	repair = f.Cut(primary.Cluster)
	<-time.After(outage)
	f.standby("promote", nil)
	return repair
}

func TestStandbyKeepsMQTTSessionsAndRetainedMessages(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		before, after := &mqttFixture{fixture: east}, &mqttFixture{fixture: west}
		before.resume(1, "c").subscribe("a", 1).leave()
		before.connect(1, func(p *mqttwire.Connect) { p.Will = &mqttwire.Will{Topic: "a", Payload: []byte("will"), QoS: 1} })
		publisher := before.connect(1)
		publisher.publish(retained("r/1", "old", 1), retained("r/2", "cleared", 1), message("a", "queued", 1))
		west.awaitRound()
		publisher.publish(retained("r/1", "new", 1), retained("r/2", "", 1))
		west.failOver(east, 10*time.Second)

		c := after.resume(west.Node(0), "c")
		checkEqual(t, "Session Present", c.connack.SessionPresent, true)
		c.answer(c.expect("a=queued q1 dup"))
		c.answer(c.expect("a=will q1 dup"))
		c.subscribe("r/#", 1).expectOnly("r/1=new q1 retain")
	})
}

func TestStandbyKeepsOffsetsAndPublishingIDs(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		east.DeclareQueue("s", amqp091.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 1000})
		c := (&streamFixture{fixture: east}).connect(1)
		must(c.Call(&wire.DeclarePublisher{Stream: "s", Reference: "p"}))
		const count = 12
		for id := range uint64(count) {
			check(t, c.Send(&wire.StoreOffset{Stream: "s", Reference: "reader", Offset: id}))
			check(t, c.Send(&wire.Publish{Entries: []mq.StreamEntry{{ID: 100 + id, Entry: chunk.AppendEntry(nil, make([]byte, 200))}}}))
			checkEqual(t, "response", must(c.Next()).Key(), wire.KeyPublishConfirm)
			west.awaitRound()
		}
		west.failOver(east, 0)()
		east.Await("the primary to stop", func() bool { return east.standbyStatus().Role == api.RoleSuperseded })
		east.follow(west, "discard")
		west.standby("handover", east.feedURLs())

		c = (&streamFixture{fixture: east}).connect(1)
		checkEqual(t, "offset", must(c.Call(&wire.QueryOffset{Stream: "s", Reference: "reader"})).Number, count-1)
		checkEqual(t, "publishing ID", must(c.Call(&wire.QueryPublisherSequence{Stream: "s", Reference: "p"})).Number, 100+count-1)
		must(c.Call(&wire.Subscribe{Stream: "s", Offset: wire.OffsetSpec{Type: wire.OffsetAbsolute, Value: 3}, Credit: 100}))
		for offset := uint64(3); offset < count; offset++ {
			checkEqual(t, "chunk", must(c.Next()).(*wire.Deliver).First(), offset)
		}
	})
}

func TestStandbyExpiresNothingUntilItIsPromoted(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		east.DeclareQueue("dead", nil)
		east.DeclareQueue("q", amqp091.Table{"x-message-ttl": 5000, "x-expires": 8000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
		east.Publish("", "q", "m")
		west.awaitRound()
		west.Cut(east.Cluster)
		<-time.After(20 * time.Second)
		var q struct{ Messages int }
		west.Do("GET", "/api/queues/%2F/q", nil, &q)
		checkEqual(t, "messages on the standby", q.Messages, 1)
		west.standby("promote", nil)
		checkEqual(t, "dead letters", linktest.Bodies(west.Drain("dead", 1)), []string{"m"})
	})
}

func TestStandbyKeepsDeliveryCountsAndWaitingDeadLetters(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		east.DeclareQueue("dead", amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
		east.DeclareQueue("q", amqp091.Table{"x-queue-type": "quorum", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
		east.Publish("", "q", "arrives", "waits", "returns")
		ch := east.Channel()
		for _, requeue := range []bool{false, false, true} {
			d, _, err := ch.Get("q", false)
			check(t, errors.Join(err, d.Reject(requeue)))
			west.awaitRound()
		}
		west.failOver(east, 0)

		checkEqual(t, "delivery count", west.Drain("q", 1)[0].Headers["x-delivery-count"], any(int64(1)))
		letters := must(west.Channel().Consume("dead", "", true, false, false, false, nil))
		checkEqual(t, "dead letters", linktest.Bodies([]amqp091.Delivery{<-letters, <-letters}), []string{"arrives", "waits"})
	})
}

func TestPrimaryKeepsServingIfNoStandbyAcceptsAHandover(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		conn := east.Connect()
		west.Cut(east.Cluster)
		_, response := east.Request("POST", api.ControlPath, api.Request{Verb: "standby handover", Seconds: 300})
		if !strings.Contains(string(response), "no standby has caught up") || conn.IsClosed() {
			t.Errorf("closed: %t, response: %s", conn.IsClosed(), response)
		}
	})
}

func TestLinksOfAPromotedStandbyContinue(t *testing.T) {
	simulateSites(t, 3, func(t *testing.T, sites []*fixture) {
		east, west, remote := sites[0], sites[1], sites[2]
		remote.DeclareQueue("s", amqp091.Table{"x-queue-type": "stream"})
		remote.Bind("s", "", "amq.fanout")
		east.DeclareQueue("shovelled", nil)
		east.DeclareQueue("federated", nil)
		east.Bind("federated", "", "amq.fanout")
		east.SetParameter("shovel", "s", linktest.Object{
			"src-uri": remote.URIs(), "src-queue": "s", "src-consumer-args": linktest.Object{"x-stream-offset": "first"},
			"dest-uri": "amqp://", "dest-queue": "shovelled",
		})
		east.SetParameter("federation-upstream", "remote", linktest.Object{"uri": remote.URIs()})
		east.SetPolicy("f", "^amq.fanout$", "exchanges", linktest.Object{"federation-upstream": "remote"})
		east.AwaitFederation(1)
		remote.Publish("amq.fanout", "", "before")
		<-time.After(15 * time.Second) // the stream stores the offset
		east.Kill(1)
		remote.Publish("amq.fanout", "", "during")
		west.standby("promote", nil)
		for _, queue := range []string{"shovelled", "federated"} {
			checkEqual(t, queue, linktest.Bodies(west.Drain(queue, 2)), []string{"before", "during"})
		}
	})
}

func TestFormerPrimaryIsSupersededAfterALaterHandover(t *testing.T) {
	simulateSites(t, 3, func(t *testing.T, sites []*fixture) {
		east, west, north := sites[0], sites[1], sites[2]
		repair := west.failOver(east, 0)
		north.follow(west)
		west.standby("handover", north.feedURLs())
		repair()
		east.Await("the primary to stop", func() bool { return east.standbyStatus().Role == api.RoleSuperseded })
	})
}

func TestStandbyWithADiskAlarmStillFreesSpace(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		east.DeclareQueue("q", nil)
		east.Publish("", "q", linktest.Numbered(100)...)
		west.awaitRound()
		west.Do("POST", api.ControlPath, api.Request{Verb: "set_disk_free_limit", Args: []string{"1000000GB"}}, nil)
		<-time.After(10 * time.Second)
		east.Publish("", "q", "waits")
		west.Await("the alarm to be reported", func() bool { return strings.Contains(west.standbyStatus().Problem, "alarm") })
		east.Do("DELETE", "/api/queues/%2F/q/contents", nil, nil)
		east.Publish("", "q", "passes")
		west.awaitRound()
	})
}

func TestStandbyFollowsWithAChangedPassword(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		east.Do("PUT", "/api/users/copier", linktest.Object{"password": "new", "tags": "standby"}, nil)
		<-time.After(2 * time.Minute)
		west.standby("follow", []string{strings.Replace(east.feedURLs()[0], "secret", "new", 1)}, "allow-http")
		west.awaitRound()
	})
}

func TestPromotedStandbyReportsAFormerPrimaryThatRefusesIt(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		repair := west.failOver(east, 0)
		east.Do("DELETE", "/api/users/copier", nil, nil)
		repair()
		west.Await("the report", func() bool { return strings.Contains(west.standbyStatus().Problem, "may be serving") })
	})
}
