package v10

import (
	"bytes"
	"log/slog"
	"math"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/frontend/spool"
	"warren/internal/budget"
	"warren/internal/simtime"
	"warren/mq"
)

// threeFrames returns a message that needs three frames of the default size.
func threeFrames(fill byte) []byte { return v10test.Data(bytes.Repeat([]byte{fill}, 300<<10)) }

func (f *consumerFixture) attachSettled() uint32 {
	a := &wire.Attach{Role: wire.Receiver, SenderSettleMode: wire.SenderSettled, Source: &wire.Source{Terminus: wire.Terminus{Address: "/queues/q"}}}
	f.Attach(a)
	return a.Handle
}

func (f *consumerFixture) wantSettled(want ...mq.Verdict) {
	f.t.Helper()
	synctest.Wait()
	if got := f.Settled(); !slices.Equal(got, want) {
		f.t.Fatalf("got the verdicts %v, want %v", got, want)
	}
}

func TestSettledLinkKeepsMessageThatItDidNotFinish(t *testing.T) {
	runWithConsumer(t, 1, func(t *testing.T, f *consumerFixture) {
		f.enqueue("q", threeFrames('a'))
		h := f.attachSettled()
		f.Grant(h, 1)
		v10test.Expect[*wire.Transfer](f.Session)
		f.Send(&wire.Detach{Handle: h, Closed: true}, nil)
		v10test.Expect[*wire.Detach](f.Session)
		f.wantSettled(mq.Unsent)
	})
}

func TestSettledLinkAcknowledgesAfterLastFrame(t *testing.T) {
	runWithConsumer(t, 2, func(t *testing.T, f *consumerFixture) {
		f.enqueue("q", threeFrames('a'))
		f.Grant(f.attachSettled(), 1)
		v10test.Expect[*wire.Transfer](f.Session)
		v10test.Expect[*wire.Transfer](f.Session)
		f.wantSettled()
		f.Flow(wire.Flow{})
		v10test.Expect[*wire.Transfer](f.Session)
		f.wantSettled(mq.Ack)
	})
}

func TestClosedWindowDoesNotKeepTheBudget(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		account := budget.NewAccount(math.MaxInt32)
		limits := frontend.Config{Spool: spool.New(filepath.Join(t.TempDir(), "spool"), account, slog.New(slog.DiscardHandler))}
		go limits.Spool.Run(t.Context())
		f := newConsumerFixture(t, limits, 1)
		const fills = "abcd"
		for _, fill := range []byte(fills) {
			f.enqueue("q", threeFrames(fill))
		}
		f.Grant(f.AttachReceiver("/queues/q"), uint32(len(fills)))
		for _, fill := range []byte(fills) {
			var message []byte
			for more := true; more; f.Flow(wire.Flow{}) {
				frame := f.Next()
				<-time.After(time.Second)
				account.SetLimit(1) // the pressure begins while the messages wait
				<-time.After(time.Second)
				if used := account.Used(); used != 0 {
					t.Fatalf("the connection holds %d bytes", used)
				}
				message, more = append(message, frame.Payload...), frame.Body.(*wire.Transfer).More
			}
			if !bytes.HasSuffix(message, threeFrames(fill)) {
				t.Fatalf("message %c has changed", fill)
			}
		}
	})
}
