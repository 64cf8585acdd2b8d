package amqp_test

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/frontend/spool"
	"warren/internal/budget"
	"warren/mq"
	"warren/mq/basic"
)

// largeBytes exceeds the limit of every account in the smallest memory budget.
const largeBytes = 4 << 20

// budgetFixture connects clients that share a broker and the smallest budget.
type budgetFixture struct {
	t      *testing.T
	broker *frontendtest.Broker
	budget *budget.Budget
	spool  *spool.Spool
}

func newBudgetFixture(t *testing.T) *budgetFixture {
	f := &budgetFixture{t: t, broker: frontendtest.New(), budget: budget.New(0)}
	f.spool = spool.New(filepath.Join(t.TempDir(), "spool"), f.budget.Account(budget.Deliveries), slog.New(slog.DiscardHandler))
	return f
}

func (f *budgetFixture) connect(channels uint16) *amqptest.Client {
	c := amqptest.Pipe(f.t, f.broker, amqptest.Config{Frontend: frontend.Config{Budget: f.budget, Spool: f.spool, CloseTimeout: time.Second}}).Open(channels)
	c.Declare(1, "q")
	return c
}

func (f *budgetFixture) checkReservedBytes(h budget.Holder, want int64) {
	f.t.Helper()
	synctest.Wait()
	if f.budget.Account(h).Used() != want {
		f.t.Errorf("%v: %d bytes are reserved, want %d", h, f.budget.Account(h).Used(), want)
	}
}

// sendPublishHeader sends a publish up to its content header.
func sendPublishHeader(c *amqptest.Client, channel uint16, bodyBytes uint64) {
	c.Send(channel, &wire.BasicPublish{RoutingKey: []byte("q")})
	header := append([]byte{0, 60, 0, 0, 0, 0, 0, 0, byte(bodyBytes >> 24), byte(bodyBytes >> 16), byte(bodyBytes >> 8), byte(bodyBytes)}, 0, 0)
	sendFrame(c, wire.FrameHeader, channel, header)
}

func sendFrame(c *amqptest.Client, kind byte, channel uint16, payload []byte) {
	n := len(payload)
	head := []byte{kind, byte(channel >> 8), byte(channel), 0, byte(n >> 16), byte(n >> 8), byte(n)}
	c.Write(append(append(head, payload...), wire.FrameEnd))
}

func sendBody(c *amqptest.Client, channel uint16, bytes int) {
	for range bytes / 2048 {
		sendFrame(c, wire.FrameBody, channel, make([]byte, 2048))
	}
}

func TestLargeBodiesWaitForMemoryButSmallOnesDoNot(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		f := newBudgetFixture(t)
		first, second, third := f.connect(1), f.connect(1), f.connect(1)
		sendPublishHeader(first, 1, largeBytes)
		synctest.Wait()
		sendPublishHeader(second, 1, largeBytes)
		third.Publish(1, wire.BasicPublish{RoutingKey: []byte("q")}, basic.Properties{}, strings.Repeat("m", 100_000))
		f.checkReservedBytes(budget.Publishes, largeBytes)
		if f.broker.Ready("q") != 1 {
			t.Error("small message is blocked behind the large ones")
		}
		sendBody(first, 1, largeBytes)
		sendBody(second, 1, largeBytes)
		f.checkReservedBytes(budget.Publishes, 0)
		if f.broker.Ready("q") != 3 {
			t.Errorf("%d of 3 messages arrived", f.broker.Ready("q"))
		}
	})
}

func TestInterleavedBodiesDoNotWaitForEachOther(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		f := newBudgetFixture(t)
		c := f.connect(2)
		sendPublishHeader(c, 1, largeBytes)
		sendPublishHeader(c, 2, largeBytes)
		sendBody(c, 2, largeBytes)
		sendBody(c, 1, largeBytes)
		f.checkReservedBytes(budget.Publishes, 0)
		if f.broker.Ready("q") != 2 {
			t.Errorf("%d of 2 messages arrived", f.broker.Ready("q"))
		}
	})
}

func TestTooManyInterleavedBodiesAreRefused(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		f := newBudgetFixture(t)
		c := f.connect(4)
		for channel := range uint16(4) {
			sendPublishHeader(c, channel+1, 16<<20)
		}
		c.ExpectClose(0, mq.ResourceError)
		time.Sleep(time.Minute)
		f.checkReservedBytes(budget.Publishes, 0)
	})
}

func TestStalledBodyEvictedForWaitingPublisher(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		f := newBudgetFixture(t)
		stalledClient, waitingClient := f.connect(1), f.connect(1)
		sendPublishHeader(stalledClient, 1, largeBytes)
		time.Sleep(20 * time.Second) // the connection stays open while no other publisher waits
		f.checkReservedBytes(budget.Publishes, largeBytes)
		sendPublishHeader(waitingClient, 1, largeBytes)
		time.Sleep(5 * time.Second)
		stalledClient.ExpectClose(0, mq.ResourceError)
		sendBody(waitingClient, 1, largeBytes)
		f.checkReservedBytes(budget.Publishes, 0)
	})
}

func TestNonReadingClientEvictedForWaitingPublisher(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		f := newBudgetFixture(t)
		stalledClient, waitingClient := f.connect(2), f.connect(1)
		sendPublishHeader(waitingClient, 1, largeBytes)
		sendBody(waitingClient, 1, largeBytes)
		synctest.Wait()
		sendPublishHeader(stalledClient, 2, largeBytes)
		stalledClient.Send(1, &wire.BasicGet{Queue: "q", NoAck: true})
		synctest.Wait()
		sendBody(stalledClient, 2, 2048) // the server's reader blocks until the client reads the response
		sendPublishHeader(waitingClient, 1, largeBytes)
		time.Sleep(time.Minute)
		if f.budget.Account(budget.Publishes).Waiting() > 0 {
			t.Fatal("the other publisher still waits")
		}
		sendBody(waitingClient, 1, largeBytes)
		f.checkReservedBytes(budget.Publishes, 0)
	})
}

func TestTransactionsOverBudgetSpillToDisk(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		f := newBudgetFixture(t)
		beginTx := func(bytes int) *amqptest.Client {
			c := f.connect(1)
			c.Send(1, &wire.TxSelect{})
			amqptest.Expect[wire.TxSelectOk](c)
			sendPublishHeader(c, 1, uint64(bytes))
			sendBody(c, 1, bytes)
			synctest.Wait()
			return c
		}
		inMemoryClient, abortingClient, committingClient := beginTx(largeBytes), beginTx(largeBytes), beginTx(2048)
		bodies := []string{strings.Repeat("a", largeBytes), "b", strings.Repeat("c", 100_000)}
		for _, body := range bodies {
			publish(committingClient, "q", body)
		}
		synctest.Wait()
		if f.budget.Account(budget.Transactions).Used() >= 2*largeBytes {
			t.Errorf("transactions have %d bytes in memory, want less than two messages", f.budget.Account(budget.Transactions).Used())
		}
		committingClient.Send(1, &wire.TxCommit{})
		amqptest.Expect[wire.TxCommitOk](committingClient)
		for i, want := range append([]string{""}, bodies...) {
			committingClient.Send(1, &wire.BasicGet{Queue: "q", NoAck: true})
			if _, got := amqptest.ExpectContent[wire.BasicGetOk](committingClient); i > 0 && got.Body != want {
				t.Errorf("message %d has %d bytes that begin with %.5q", i, len(got.Body), got.Body)
			}
		}
		inMemoryClient.Close()
		abortingClient.Close()
		f.checkReservedBytes(budget.Transactions, 0)
		f.checkReservedBytes(budget.Publishes, 0)
	})
}

func TestRejectedPublishWithoutConfirmsClosesConnection(t *testing.T) {
	for outcome, wantClose := range map[mq.Outcome]bool{mq.Confirmed: false, mq.Refused: false, mq.Rejected: true, mq.Gone: false} {
		withFakeClock(t, func(t *testing.T) {
			f := newBudgetFixture(t)
			c := f.connect(1)
			f.broker.HoldConfirms()
			publish(c, "q", "m")
			synctest.Wait()
			f.broker.Decide(0, outcome)
			if wantClose {
				c.ExpectClose(0, mq.ConnectionForced)
			} else {
				c.ExpectNothing(1)
			}
		})
	}
}

func TestChannelsOfConnectionShareOneBacklog(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		const channels, rounds, bodyBytes = 50, 60, 4000
		f := newBudgetFixture(t)
		f.broker.PostponePublishes = true
		c := f.connect(channels)
		unblocked := make(chan struct{})
		f.broker.BeforeCall = func(context.Context, string) error {
			<-unblocked
			return nil
		}
		var sentBytes atomic.Int64
		go func() {
			for i := range channels * rounds {
				c.Publish(uint16(1+i%channels), wire.BasicPublish{RoutingKey: []byte("q")}, basic.Properties{}, strings.Repeat("m", bodyBytes))
				sentBytes.Add(bodyBytes)
			}
		}()
		synctest.Wait()
		if limit := f.budget.Account(budget.Backlogs).Limit(); sentBytes.Load() > limit+1<<20 {
			t.Errorf("the server has read %d bytes, with %d for backlogs", sentBytes.Load(), limit)
		}
		close(unblocked)
		f.checkReservedBytes(budget.Backlogs, 0)
		if got := f.broker.Ready("q"); got != channels*rounds {
			t.Errorf("%d of %d messages arrived", got, channels*rounds)
		}
	})
}

func TestExhaustedMemoryRefusesNewChannelsAndConsumersOnly(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		f := newBudgetFixture(t)
		c := f.connect(2)
		f.budget.Backstop().SetExhausted(true)
		c.Send(3, &wire.ChannelOpen{})
		amqptest.Expect[wire.ChannelOpenOk](c)
		c.ExpectClose(3, mq.ResourceError)
		c.Send(2, &wire.BasicConsume{Queue: "q"})
		time.Sleep(10 * time.Second)
		c.ExpectClose(2, mq.ResourceError)

		time.AfterFunc(time.Second, func() { f.budget.Backstop().SetExhausted(false) })
		c.Send(1, &wire.BasicConsume{Queue: "q"})
		amqptest.Expect[wire.BasicConsumeOk](c)
	})
}
