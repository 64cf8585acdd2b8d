package v10

import (
	"context"
	"testing"
	"time"

	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
)

func TestCloseWaitsWhileBacklogMakesProgress(t *testing.T) {
	runWithPublisher(t, Config{}, func(t *testing.T, f *publishFixture) {
		const count = 60
		link := f.AttachSender("/queues/q")
		f.broker.PostponePublishes = true
		f.broker.BeforeCall = func(ctx context.Context, call string) error {
			if call == "publish" {
				<-time.After(time.Second)
			}
			return ctx.Err()
		}
		for range count {
			f.Transfer(wire.Transfer{Handle: link, Settled: true}, v10test.Data([]byte("m")))
		}
		f.Send(&wire.Close{}, nil)
		<-time.After((count + 1) * time.Second)
		if got := f.broker.Ready("q"); got != count {
			t.Errorf("the queue has %d messages, want %d", got, count)
		}
	})
}
