package protocols

import (
	"math"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"warren/amqp/v10/wire"
	"warren/node/nodetest"
)

func TestAMQP10DeliveryCount(t *testing.T) {
	settleWith := func(state wire.State) func(*receiverFixture, uint32) {
		return func(f *receiverFixture, id uint32) {
			f.Send(&wire.Disposition{Role: wire.Receiver, First: id, Last: id, Settled: true, State: state}, nil)
		}
	}
	for name, c := range map[string]struct {
		giveBack func(f *receiverFixture, id uint32)
		counts   []uint64
	}{
		"released":        {settleWith(wire.State{Kind: wire.Released}), []uint64{0, 0, 0}},
		"failed":          {settleWith(wire.State{Kind: wire.Modified, DeliveryFailed: true}), []uint64{0, 1, 2}},
		"lost connection": {func(f *receiverFixture, _ uint32) { f.Client.Conn.Close() }, []uint64{0, 1, 2}},
		"closed by an operator": {func(f *receiverFixture, _ uint32) {
			f.node.API("guest").Do(f.t, "DELETE", "/api/connections/username/guest", "")
		}, []uint64{0, 1, 2}},
	} {
		for _, kind := range []string{"classic", "quorum"} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				withReceiver(t, amqp091.Table{"x-queue-type": kind}, 1, func(_ *testing.T, f *receiverFixture) {
					for i, count := range c.counts {
						f.connect(math.MaxInt32)
						f.Grant(f.AttachReceiver("/queues/q"), 1)
						id, _ := f.expectAttempt(i == 0, count)
						c.giveBack(f, id)
					}
				})
			})
		}
	}
}

func TestClassicQueueShowsCountsOnlyInAMQP10(t *testing.T) {
	withReceiver(t, amqp091.Table{"x-queue-type": "classic"}, 1, func(t *testing.T, f *receiverFixture) {
		d, _, err := f.ch.Get("q", false)
		nodetest.MustSucceed(t, err)
		nodetest.MustSucceed(t, d.Reject(true))
		link := f.AttachReceiver("/queues/q")
		for _, state := range []wire.State{{Kind: wire.Released}, {Kind: wire.Modified, DeliveryFailed: true}} {
			f.Grant(link, 1)
			id, _ := f.expectAttempt(false, 1)
			f.Send(&wire.Disposition{Role: wire.Receiver, First: id, Last: id, Settled: true, State: state}, nil)
		}
		f.Grant(link, 1)
		f.expectAttempt(false, 2)
		f.detach(link)
		f.expectCounts(1, 0)
		d, _, err = f.ch.Get("q", false)
		if err != nil || !d.Redelivered || len(d.Headers) > 0 {
			t.Errorf("got %+v, %v, want a redelivery without headers", d, err)
		}
	})
}

func TestDetachRaisesTheDeliveryCountOfAClassicQueue(t *testing.T) {
	withReceiver(t, amqp091.Table{"x-queue-type": "classic"}, 1, func(_ *testing.T, f *receiverFixture) {
		for count := range uint64(3) {
			link := f.AttachReceiver("/queues/q")
			f.Grant(link, 1)
			f.expectAttempt(count == 0, count)
			f.detach(link)
		}
	})
}

func TestRestartKeepsFailuresAndInventsNone(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg, args := nodetest.SingleNodeConfig(t, "a"), amqp091.Table{"x-queue-type": "classic"}
		f := newReceiverFixture(t, nodetest.Start(t, cfg).AwaitReady(), args, 2)
		f.Grant(f.AttachReceiver("/queues/q"), 1)
		f.expectAttempt(true, 0)
		f.Client.Conn.Close()
		f.expectCounts(2, 0)
		f.node.Stop()

		f = newReceiverFixture(t, nodetest.Start(t, cfg).AwaitReady(), args, 0)
		f.Grant(f.AttachReceiver("/queues/q"), 2)
		f.expectAttempt(false, 1)
		f.expectAttempt(true, 0) // no client has had credit for it
	})
}
