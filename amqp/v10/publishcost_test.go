package v10

import (
	"context"
	"testing"

	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/mq"
)

// confirmingBroker confirms and discards every message.
type confirmingBroker struct{ *frontendtest.Broker }

type confirmingSession struct{ frontend.BrokerSession }

func (b confirmingBroker) Open(ctx context.Context, u mq.User, vhost string, forceClose func(*mq.Error)) (frontend.BrokerSession, error) {
	s, err := b.Broker.Open(ctx, u, vhost, forceClose)
	return confirmingSession{s}, err
}

func (confirmingSession) Publish(_ context.Context, p *mq.Publish) (mq.Outcome, error) {
	p.Copied = true
	p.Confirm.Confirm(p.Tag, mq.Confirmed)
	return mq.Pending, nil
}

func (s confirmingSession) TryPublish(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	return s.Publish(ctx, p)
}

func TestPublishingAllocatesOnlyPerBatch(t *testing.T) {
	const batch = 250
	protocol := New(func() Config { return Config{} })
	s := v10test.Begin(t, frontendtest.Pipe(t, confirmingBroker{frontendtest.New()}, frontend.Config{}, protocol))
	link := s.AttachSender("")
	message := append(v10test.Addressing{To: "/exchanges/amq.direct/a%20key"}.Section(), v10test.Data(make([]byte, 100))...)
	var frames []byte
	for id := range uint32(batch) {
		frames = wire.AppendFrame(frames, 0, &wire.Transfer{Handle: link, DeliveryID: wire.Some(id), DeliveryTag: []byte{0}}, message)
	}
	allocations := testing.AllocsPerRun(20, func() {
		if _, err := s.Client.Write(frames); err != nil {
			t.Fatal(err)
		}
		for v10test.Expect[*wire.Disposition](s).Last != batch-1 {
		}
	})
	if limit := batch / 2.0; allocations > limit { // the race detector makes pools drop a quarter of their buffers
		t.Errorf("%d messages took %.0f allocations, want at most %.0f", batch, allocations, limit)
	}
}
