package integration

import (
	"strconv"
	"testing"

	"warren/frontend/stream/wire"
)

func (c *client) querySequence(reference string) uint64 {
	c.t.Helper()
	return c.call(wire.OK, &wire.QueryPublisherSequence{Reference: reference, Stream: "s"}).Number
}

func TestSequenceQueryNotEvictedByOtherReferences(t *testing.T) {
	withCluster(t, 1, nil, func(tc testCluster) {
		oldPublisher, c := tc.connect(1).createStreamAndPublisher("p"), tc.connect(1)
		oldPublisher.publish(1, "a")
		for i := range 255 {
			c.querySequence(strconv.Itoa(i))
		}
		checkEqual(t, "sequence", c.querySequence("p"), 1)
		c.querySequence("other")
		oldPublisher.publish(2, "b")
		c.call(wire.StreamNotAvailable, &wire.DeclarePublisher{Stream: "s", Reference: "p"})
	})
}

func TestDeclareFailsOnlyIfOtherPublisherRaisedSequence(t *testing.T) {
	withCluster(t, 1, nil, func(tc testCluster) {
		declare := &wire.DeclarePublisher{Stream: "s", Reference: "p"}
		c, otherClient := tc.connect(1).createStreamAndPublisher("p"), tc.connect(1)
		c.querySequence("p")
		c.publish(1, "a")
		c.call(wire.OK, &wire.DeletePublisher{})
		c.call(wire.OK, declare) // succeeds, because the client's own message raised the sequence

		otherClient.call(wire.OK, declare)
		checkEqual(t, "sequence", c.querySequence("p"), 1)
		otherClient.publish(2, "b")
		c.call(wire.OK, &wire.DeletePublisher{})
		c.call(wire.StreamNotAvailable, declare)
	})
}

func TestDeclareFailsOnStaleSequenceAfterFencedPublish(t *testing.T) {
	withCluster(t, 1, nil, func(tc testCluster) {
		declare := &wire.DeclarePublisher{Stream: "s", Reference: "p"}
		c, otherClient := tc.connect(1).createStreamAndPublisher("p"), tc.connect(1)
		otherClient.call(wire.OK, declare)
		checkEqual(t, "sequence", c.querySequence("p"), 0)
		otherClient.publish(1, "a")
		c.send(publishFrame(1, "fenced"))
		c.expectStreamUnavailable("s")
		c.call(wire.StreamNotAvailable, declare)
	})
}
