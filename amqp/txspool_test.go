package amqp_test

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"warren/amqp"
	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend"
	"warren/internal/budget"
)

// fillTransactionAccount fills the memory account for transactions, and returns a function that opens a
// transaction with one spooled message. All connections share a server.
func (b *budgetFixture) fillTransactionAccount() (begin func(bytes int) *amqptest.Client) {
	server := frontend.New(b.broker, frontend.Config{Budget: b.budget, Spool: b.spool}, slog.New(slog.DiscardHandler))
	protocol := amqp.New(func() amqp.Config { return amqp.Config{} })
	var conns sync.WaitGroup
	b.t.Cleanup(conns.Wait)
	begin = func(bytes int) *amqptest.Client {
		clientEnd, serverEnd := net.Pipe()
		conns.Go(func() { server.ServeConn(context.Background(), serverEnd, protocol) })
		c := amqptest.NewClient(b.t, clientEnd).Open(1)
		c.Declare(1, "q")
		c.Send(1, &wire.TxSelect{})
		amqptest.Expect[wire.TxSelectOk](c)
		publish(c, "q", strings.Repeat("x", bytes))
		synctest.Wait()
		return c
	}
	begin(largeBytes)
	return begin
}

func TestCommitWaitingForOutboxDoesNotStopOtherCommits(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		b := newBudgetFixture(t)
		var publishes atomic.Int32
		drained := make(chan struct{})
		defer close(drained)
		b.broker.BeforeCall = func(_ context.Context, call string) error {
			if call == "publish" && publishes.Add(1) == 1 {
				<-drained
			}
			return nil
		}
		begin := b.fillTransactionAccount()
		blocked, healthy := begin(largeBytes), begin(largeBytes)
		blocked.Send(1, &wire.TxCommit{})
		synctest.Wait()
		healthy.Send(1, &wire.TxCommit{})
		amqptest.Expect[wire.TxCommitOk](healthy)
	})
}

func TestCommitsBlockedByAlarmUseBoundedMemory(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		const commits, inMemoryMax = 6, 2
		b := newBudgetFixture(t)
		var publishes atomic.Int32
		var alarmed atomic.Bool // the destination of the next publish has an alarm
		alarmEnded := make(chan struct{})
		endAlarm := sync.OnceFunc(func() { alarmed.Store(false); close(alarmEnded) })
		defer endAlarm()
		b.broker.Alarm = func(waits func(string)) {
			if !alarmed.Load() {
				return
			}
			if waits("low on memory"); publishes.Add(1) <= inMemoryMax { // further commits cancel their publish and retry later
				<-alarmEnded
			}
		}
		begin := b.fillTransactionAccount()
		baseline := b.budget.Account(budget.Transactions).Used()
		alarmed.Store(true)
		for range commits {
			begin(largeBytes).Send(1, &wire.TxCommit{})
			synctest.Wait()
		}
		time.Sleep(12 * time.Second) // long enough for the commits to retry
		if retainedBytes := b.budget.Account(budget.Transactions).Used() - baseline; retainedBytes >= (inMemoryMax+1)*largeBytes || b.broker.Ready("q") != 0 {
			t.Errorf("blocked commits keep %d bytes in memory and have published %d messages", retainedBytes, b.broker.Ready("q"))
		}
		alarmed.Store(false)
		healthy := begin(largeBytes)
		healthy.Send(1, &wire.TxCommit{})
		amqptest.Expect[wire.TxCommitOk](healthy)

		endAlarm()
		time.Sleep(10 * time.Second)
		if got := b.broker.Ready("q"); got != commits+1 {
			t.Errorf("%d messages arrived, want %d", got, commits+1)
		}
		b.checkReservedBytes(budget.Transactions, baseline)
	})
}
