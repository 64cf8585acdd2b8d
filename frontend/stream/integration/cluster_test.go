package integration

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	"warren/frontend/stream/wire"
	"warren/mq"
	"warren/mq/chunk"
	"warren/node/settings"
)

func TestStreamServedByEveryNode(t *testing.T) {
	withCluster(t, 3, nil, func(tc testCluster) {
		tc.connect(1).createStreamAndPublisher("p").publish(1, "a", "b")

		node2Client := tc.connect(2)
		checkEqual(t, "sequence", node2Client.call(wire.OK, &wire.QueryPublisherSequence{Reference: "p", Stream: "s"}).Number, 2)
		node2Client.call(wire.OK, &wire.DeclarePublisher{Stream: "s", Reference: "p"})
		node2Client.publish(2, "duplicate", "c")
		node2Client.call(wire.NoOffset, &wire.QueryOffset{Reference: "r", Stream: "s"})
		node2Client.send(&wire.StoreOffset{Reference: "r", Stream: "s", Offset: 1})
		checkEqual(t, "stored offset", node2Client.call(wire.OK, &wire.QueryOffset{Reference: "r", Stream: "s"}).Number, 1)

		node3Client := tc.connect(3)
		node3Client.send(&wire.Metadata{Streams: []string{"s", "none"}})
		node3Client.expect(&wire.MetadataResponse{
			Brokers: []wire.Broker{{Host: node3Client.Properties.Get("advertised_host"), Port: streamPort}},
			Streams: []wire.StreamMetadata{{Name: "s", Code: wire.OK}, {Name: "none", Code: wire.StreamDoesNotExist, Leader: wire.NoLeader}},
		})
		node3Client.call(wire.OK, &wire.ExchangeCommandVersions{Versions: wire.Versions()})
		node3Client.call(wire.OK, subscribeFromFirst(1))
		checkEqual(t, "committed chunk", node3Client.expectChunk("0: a b").Committed, 2)
		node3Client.expectNoFrame()
		node3Client.send(&wire.Credit{Credit: 1})
		node3Client.expectChunk("2: c")

		node2Client.call(wire.OK, &wire.Delete{Stream: "s"})
		node2Client.expectStreamUnavailable("s")
		node3Client.expectStreamUnavailable("s") // a subscriber without credit is notified too
		node3Client.call(wire.OK, &wire.Unsubscribe{})
	})
}

func TestResponseCodesMatchRabbitMQ(t *testing.T) {
	withCluster(t, 1, nil, func(tc testCluster) {
		tc.mustRequest("PUT", "queues/%2f/queue", `{"durable":true}`)
		c := tc.connect(1).createStreamAndPublisher("p")
		c.call(wire.OK, subscribeFromFirst(0))
		longName := strings.Repeat("x", 256)
		for want, requests := range map[wire.Code][]wire.Request{
			wire.StreamExists: {&wire.Create{Stream: "s"}},
			wire.StreamDoesNotExist: {
				&wire.Delete{Stream: "queue"}, &wire.DeclarePublisher{Publisher: 1, Stream: "queue"}, &wire.StreamStats{Stream: "none"},
				&wire.QueryOffset{Stream: "none"}, &wire.QueryPublisherSequence{Stream: "none"},
			},
			wire.PreconditionFailed: {
				&wire.Create{}, &wire.Create{Stream: "amq.s"}, &wire.Create{Stream: longName}, &wire.Create{Stream: "\xff"}, &wire.Create{Stream: "queue"},
				&wire.Create{Stream: "s", Arguments: wire.Properties{{Key: "max-age", Value: "1h"}}},
				&wire.Create{Stream: "t", Arguments: wire.Properties{{Key: "max-length-bytes", Value: "many"}}},
				&wire.DeclarePublisher{Stream: "s"}, &wire.DeclarePublisher{Publisher: 1, Stream: "s", Reference: "p"},
				&wire.DeclarePublisher{Publisher: 1, Stream: "s", Reference: longName}, &wire.Subscribe{Subscription: 1, Stream: "s"},
			},
			wire.SubscriptionIDExists:       {subscribeFromFirst(0)},
			wire.SubscriptionIDDoesNotExist: {&wire.Unsubscribe{Subscription: 1}},
			wire.PublisherDoesNotExist:      {&wire.DeletePublisher{Publisher: 1}},
		} {
			for _, request := range requests {
				c.call(want, request)
			}
		}
		c.send(&wire.Credit{Subscription: 1})
		c.expect(&wire.CreditResponse{Code: wire.SubscriptionIDDoesNotExist, Subscription: 1})
		c.call(wire.OK, &wire.DeletePublisher{})
		c.send(publishFrame(1, "m"))
		c.expect(publishErrorFrame(wire.PublisherDoesNotExist, 1))
		c.call(wire.OK, &wire.Close{Code: wire.OK})
		c.expectError(io.EOF)
	})
}

func TestOffsetsFiltersAndConversion(t *testing.T) {
	withCluster(t, 1, nil, func(tc testCluster) {
		c := tc.connect(1).createStreamAndPublisher("")
		statistics := func() (values []int64) {
			for _, s := range c.call(wire.OK, &wire.StreamStats{Stream: "s"}).Statistics {
				values = append(values, s.Value)
			}
			return values
		}
		checkEqual(t, "empty statistics", statistics(), []int64{-1, -1, -1, -1})
		for _, value := range []string{"red", "blue"} {
			frame := publishFrame(1, value, value)
			frame.Filtered, frame.Entries[0].Filter, frame.Entries[1].Filter = true, []byte(value), []byte(value)
			c.send(frame)
			receive[*wire.PublishConfirm](c)
		}
		checkEqual(t, "statistics", statistics(), []int64{0, 2, 2, 3})
		for offsetType, want := range map[wire.OffsetType]uint64{wire.OffsetFirst: 0, wire.OffsetLast: 2, wire.OffsetNext: 4, wire.OffsetTimestamp: 0} {
			checkEqual(t, "resolved offset", c.call(wire.OK, &wire.ResolveOffsetSpec{Stream: "s", Offset: wire.OffsetSpec{Type: offsetType}}).Offset.Value, want)
		}
		c.call(wire.OK, subscribeFromFirst(9, wire.Property{Key: "filter.0", Value: "blue"}, wire.Property{Key: "match-unfiltered", Value: "true"}))
		c.expectChunk("2: blue blue")
		tc.mustRequest("POST", "exchanges/%2f/amq.default/publish", `{"routing_key":"s","payload":"old","payload_encoding":"string","properties":{}}`)
		if d := receive[*wire.Deliver](c); !bytes.HasSuffix(d.Entries(), []byte("\x00\x53\x75\xa0\x03old")) {
			t.Errorf("no AMQP 1.0 data section: %q", d.Entries())
		}
	})
}

func TestInvalidEntryEndsOnlyNamedPublisher(t *testing.T) {
	withCluster(t, 1, func(c *settings.Config) { c.MaxMessageBytes = 1000 }, func(tc testCluster) {
		c := tc.connect(1).createStreamAndPublisher("p")
		c.send(publishFrame(1, "a", strings.Repeat("x", 1001), "b"))
		c.expect(publishErrorFrame(wire.PreconditionFailed, 2, 3))
		c.expect(&wire.PublishConfirm{IDs: []uint64{1}})
		c.expectStreamUnavailable("s")
		checkEqual(t, "sequence", c.call(wire.OK, &wire.QueryPublisherSequence{Reference: "p", Stream: "s"}).Number, 1)

		c.call(wire.OK, &wire.DeclarePublisher{Stream: "s"})
		oversizedSubBatch := chunk.Entry{0x90, 0, 1, 0x7F, 0, 0, 0, 0, 0, 0, 1, 0}
		c.send(&wire.Publish{Entries: append([]mq.StreamEntry{{ID: 1, Entry: oversizedSubBatch}}, publishFrame(2, "c").Entries...)})
		c.expect(publishErrorFrame(wire.PreconditionFailed, 1))
		c.expect(&wire.PublishConfirm{IDs: []uint64{2}})
	})
}

func TestPermissionsApplyToEachCommand(t *testing.T) {
	withCluster(t, 1, nil, func(tc testCluster) {
		tc.connect(1).createStreamAndPublisher("")
		tc.mustRequest("PUT", "users/u", `{"password":"u","tags":""}`)
		tc.mustRequest("PUT", "permissions/%2f/u", `{"configure":"","write":"^s$","read":""}`)
		c := connectAs(t, tc.dial(1), "u")
		for _, request := range []wire.Request{
			&wire.Create{Stream: "s"}, &wire.Create{Stream: "t"}, &wire.Delete{Stream: "s"}, subscribeFromFirst(1), &wire.QueryOffset{Stream: "s"}, &wire.StreamStats{Stream: "s"},
		} {
			c.call(wire.AccessRefused, request)
		}
		c.call(wire.OK, &wire.DeclarePublisher{Stream: "s"})
		c.publish(1, "m")
		tc.mustRequest("PUT", "permissions/%2f/u", `{"configure":"","write":"","read":""}`)
		c.send(publishFrame(2, "m"))
		c.expect(publishErrorFrame(wire.AccessRefused, 2))
		c.expectStreamUnavailable("s")
		c.send(&wire.Metadata{Streams: []string{"s"}})
		checkEqual(t, "metadata", receive[*wire.MetadataResponse](c).Streams[0].Code, wire.AccessRefused)
		c.call(wire.AccessRefused, &wire.QueryPublisherSequence{Stream: "s"})
		tc.mustRequest("PUT", "permissions/%2f/u", `{"configure":"","write":"","read":".*"}`)
		c.call(wire.OK, &wire.QueryPublisherSequence{Stream: "s", Reference: "p"})
		c.call(wire.AccessRefused, &wire.Delete{Stream: "none"})
	})
}

func TestNextInConsumerUpdateIncludesLaterPublish(t *testing.T) {
	withCluster(t, 3, nil, func(tc testCluster) {
		c := tc.connect(1).createStreamAndPublisher("")
		for i := range uint64(30) {
			c.call(wire.OK, subscribeFromFirst(1, wire.Property{Key: "single-active-consumer", Value: "true"}, wire.Property{Key: "name", Value: fmt.Sprint(i)}))
			response := wire.ResponseTo(receive[*wire.ConsumerUpdate](c), wire.OK)
			response.Offset.Type = wire.OffsetNext
			c.send(response, publishFrame(i, "m"))
			for range 2 { // the confirm and the chunk, in any order
				if d, ok := receive[wire.Command](c).(*wire.Deliver); ok {
					checkEqual(t, "offset", d.First(), i)
				}
			}
			c.call(wire.OK, &wire.Unsubscribe{})
		}
	})
}

func TestStalledSubscriberDoesNotDelayConfirms(t *testing.T) {
	withCluster(t, 1, nil, func(tc testCluster) {
		publisher, slowSubscriber := tc.connect(1).createStreamAndPublisher(""), tc.connect(1)
		slowSubscriber.call(wire.OK, subscribeFromFirst(1000))
		const count = 20
		for id := range uint64(count) {
			publisher.publish(id, strings.Repeat("x", 100<<10))
		}
		// Only the chunks that are already in the socket or the writeQueue precede the response.
		slowSubscriber.call(wire.OK, &wire.Unsubscribe{})
		if len(slowSubscriber.bufferedFrames) == 0 || len(slowSubscriber.bufferedFrames) > count/2 {
			t.Errorf("%d of %d chunks were buffered", len(slowSubscriber.bufferedFrames), count)
		}
		slowSubscriber.bufferedFrames = nil
		slowSubscriber.expectNoFrame()
	})
}
