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
func (f *budgetFixture) fillTransactionAccount() (begin func(bytes int) *amqptest.Client) {
	server := frontend.New(f.broker, frontend.Config{Budget: f.budget, Spool: f.spool}, slog.New(slog.DiscardHandler))
	protocol := amqp.New(func() amqp.Config { return amqp.Config{} })
	var conns sync.WaitGroup
	f.t.Cleanup(conns.Wait)
	begin = func(bytes int) *amqptest.Client {
		clientEnd, serverEnd := net.Pipe()
		conns.Go(func() { server.ServeConn(context.Background(), serverEnd, protocol) })
		c := amqptest.NewClient(f.t, clientEnd).Open(1)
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
		f := newBudgetFixture(t)
		var publishes atomic.Int32
		outboxFree := make(chan struct{})
		defer close(outboxFree)
		f.broker.BeforeCall = func(_ context.Context, call string) error {
			if call == "publish" && publishes.Add(1) == 1 {
				<-outboxFree
			}
			return nil
		}
		begin := f.fillTransactionAccount()
		blockedClient, otherClient := begin(largeBytes), begin(largeBytes)
		blockedClient.Send(1, &wire.TxCommit{})
		synctest.Wait()
		otherClient.Send(1, &wire.TxCommit{})
		amqptest.Expect[wire.TxCommitOk](otherClient)
	})
}

func TestCommitsBlockedByAlarmUseBoundedMemory(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		const commits, inMemoryMax = 6, 2
		f := newBudgetFixture(t)
		var publishes atomic.Int32
		var alarmActive atomic.Bool // makes subsequent publishes wait for the alarm
		alarmEnded := make(chan struct{})
		endAlarm := sync.OnceFunc(func() { alarmActive.Store(false); close(alarmEnded) })
		defer endAlarm()
		f.broker.Alarm = func(waits func(string)) {
			if !alarmActive.Load() {
				return
			}
			if waits("low on memory"); publishes.Add(1) <= inMemoryMax { // further commits cancel their publish and retry later
				<-alarmEnded
			}
		}
		begin := f.fillTransactionAccount()
		baseline := f.budget.Account(budget.Transactions).Used()
		alarmActive.Store(true)
		for range commits {
			begin(largeBytes).Send(1, &wire.TxCommit{})
			synctest.Wait()
		}
		time.Sleep(12 * time.Second) // long enough for the commits to retry
		if retainedBytes := f.budget.Account(budget.Transactions).Used() - baseline; retainedBytes >= (inMemoryMax+1)*largeBytes || f.broker.Ready("q") != 0 {
			t.Errorf("blocked commits keep %d bytes in memory and have published %d messages", retainedBytes, f.broker.Ready("q"))
		}
		alarmActive.Store(false)
		otherClient := begin(largeBytes)
		otherClient.Send(1, &wire.TxCommit{})
		amqptest.Expect[wire.TxCommitOk](otherClient)

		endAlarm()
		time.Sleep(10 * time.Second)
		if got := f.broker.Ready("q"); got != commits+1 {
			t.Errorf("%d messages arrived, want %d", got, commits+1)
		}
		f.checkReservedBytes(budget.Transactions, baseline)
	})
}
