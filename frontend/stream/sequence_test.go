package stream_test

import (
	"strconv"
	"testing"

	"warren/frontend/stream/wire"
)

func (c *client) sequence(reference string) uint64 {
	c.t.Helper()
	return c.call(wire.OK, &wire.QueryPublisherSequence{Reference: reference, Stream: "s"}).Number
}

func TestQueriedSequenceSurvivesQueriesOfOtherReferences(t *testing.T) {
	onCluster(t, 1, nil, func(b broker) {
		earlier, c := b.connect(1).produce("p"), b.connect(1)
		earlier.publish(1, "a")
		for i := range 255 {
			c.sequence(strconv.Itoa(i))
		}
		equal(t, "sequence", c.sequence("p"), 1)
		c.sequence("other")
		earlier.publish(2, "b")
		c.call(wire.StreamNotAvailable, &wire.DeclarePublisher{Stream: "s", Reference: "p"})
	})
}

func TestQueriedSequenceCountsUntilTheDeclaredPublisherUsesIt(t *testing.T) {
	onCluster(t, 1, nil, func(b broker) {
		declare := &wire.DeclarePublisher{Stream: "s", Reference: "p"}
		c, other := b.connect(1).produce("p"), b.connect(1)
		c.sequence("p")
		c.publish(1, "a")
		c.call(wire.OK, &wire.DeletePublisher{})
		c.call(wire.OK, declare) // its own message has raised the sequence

		other.call(wire.OK, declare)
		equal(t, "sequence", c.sequence("p"), 1)
		other.publish(2, "b")
		c.call(wire.OK, &wire.DeletePublisher{})
		c.call(wire.StreamNotAvailable, declare)
	})
}

func TestFencedPublishDoesNotUseQueriedSequence(t *testing.T) {
	onCluster(t, 1, nil, func(b broker) {
		declare := &wire.DeclarePublisher{Stream: "s", Reference: "p"}
		c, other := b.connect(1).produce("p"), b.connect(1)
		other.call(wire.OK, declare)
		equal(t, "sequence", c.sequence("p"), 0)
		other.publish(1, "a")
		c.send(publishing(1, "fenced"))
		c.expectEnded("s")
		c.call(wire.StreamNotAvailable, declare)
	})
}
