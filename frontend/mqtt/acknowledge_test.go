package mqtt

import (
	"context"
	"testing"

	"warren/frontend/mqtt/wire"
	"warren/mq"
	core "warren/mq/mqtt"
)

func (s fakeConnection) Consume(_ context.Context, _ mq.ConsumeSpec, sink mq.Sink) (mq.ConsumerID, error) {
	s.b.locked(func() { s.b.sink = sink })
	return 1, nil
}

func (s fakeConnection) Settle(_ context.Context, settlement mq.Settlement) error {
	if settlement.Confirm != nil {
		s.b.accept("settle held", settlement.Confirm, settlement.Tag)
	}
	return nil
}

func (fakeConnection) Pause(context.Context, ...mq.ConsumerID) error { return nil }
func (fakeConnection) Drained(mq.ConsumerID, int, int)               {}

func TestQoS2DeliveryWaitsForEachCommit(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		f.broker.hasQueue = true
		c := f.connect(wire.V311, wire.Connect{ClientID: "c"})
		for _, seq := range []mq.Seq{1, 1 + derivedIDs} {
			content := (&core.Message{Topic: "a", QoS: 2}).Encode("amq.topic")
			f.broker.sink.Deliver(mq.Delivery{Consumer: 1, Seq: seq, Note: 2, Content: content})
		}
		id := expectPacket[*wire.Publish](c).ID
		c.send(&wire.Ack{Kind: wire.TypePubrec, ID: id})
		c.expectSilence()
		f.broker.decide(0, mq.Confirmed)
		c.expectAck(wire.TypePubrel, id, wire.Success)

		c.send(&wire.Ack{Kind: wire.TypePubcomp, ID: id})
		c.expectSilence() // a repeated PUBREL would release the second message
		f.broker.decide(1, mq.Confirmed)
		if got := expectPacket[*wire.Publish](c).ID; got != id {
			t.Errorf("the second message has the packet id %d, want %d", got, id)
		}
	})
}
