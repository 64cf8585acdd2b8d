package v10

import (
	"context"
	"math"
	"testing"
	"testing/synctest"

	"warren/amqp/v10/v10test"
	"warren/mq"
)

// distantSink delays the calls of a sink until the test runs them.
type distantSink struct {
	*consumerLink
	inTransit chan func()
}

func (s distantSink) Deliver(d mq.Delivery)   { s.inTransit <- func() { s.consumerLink.Deliver(d) } }
func (s distantSink) Report(r mq.GrantReport) { s.inTransit <- func() { s.consumerLink.Report(r) } }

func (s faultySession) Consume(ctx context.Context, spec mq.ConsumeSpec, sink mq.Sink) (mq.ConsumerID, error) {
	if s.fixture.inTransit != nil {
		sink = distantSink{sink.(*consumerLink), s.fixture.inTransit}
	}
	return s.BrokerSession.Consume(ctx, spec, sink)
}

func TestRenewedCreditKeepsTheOrderOfDeliveriesInTransit(t *testing.T) {
	runWithConsumer(t, math.MaxInt32, func(t *testing.T, f *consumerFixture) {
		const bodies = "abc"
		f.inTransit = make(chan func(), 100)
		for _, body := range []byte(bodies) {
			f.enqueue("q", v10test.Data([]byte{body}))
		}
		h := f.AttachReceiver("/queues/q")
		for _, credit := range []uint32{3, 0} {
			f.Grant(h, credit)
			synctest.Wait()
		}
		(<-f.inTransit)()
		synctest.Wait()
		f.Grant(h, 3)
		for synctest.Wait(); len(f.inTransit) > 0; synctest.Wait() {
			(<-f.inTransit)()
		}
		for _, body := range []byte(bodies) {
			f.expectMessage(v10test.Data([]byte{body}))
		}
	})
}
