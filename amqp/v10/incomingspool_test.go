package v10

import (
	"bytes"
	"log/slog"
	"math"
	"os"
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
	"warren/mq"
)

func TestInterleavedMessagesBeyondTheBudgetArrive(t *testing.T) {
	const links, bodyBytes, frameBytes = 12, 4 << 20, 100_000
	memory := budget.New(0)
	account := memory.Account(budget.Publishes)
	file := spool.New(filepath.Join(t.TempDir(), "spool"), memory.Account(budget.Deliveries), slog.New(slog.DiscardHandler))
	runWithServer(t, frontend.Config{Budget: memory, Spool: file}, Config{}, func(t *testing.T, s *pipeServer) {
		session := v10test.Begin(t, s.dial())
		var handles []uint32
		for range links {
			handles = append(handles, session.AttachSender("/queues/q"))
		}
		body := patternedBody(bodyBytes)
		for frame := range slices.Chunk(v10test.Data(body), frameBytes) {
			for _, handle := range handles {
				session.Send(&wire.Transfer{Handle: handle, DeliveryID: wire.Some(handle), More: true}, frame)
			}
		}
		synctest.Wait()
		if used := account.Used(); used > account.Limit()+secondReservationBytes {
			t.Errorf("the incomplete messages hold %d bytes, and the limit is %d", used, account.Limit())
		}
		session.Send(&wire.Transfer{Handle: handles[links-1], Aborted: true}, nil)
		for _, handle := range handles[:links-1] {
			session.Send(&wire.Transfer{Handle: handle}, nil)
			if d := v10test.Expect[*wire.Disposition](session); d.First != handle || d.State.Kind != wire.Accepted {
				t.Fatalf("link %d: got %+v", handle, d)
			}
		}
		synctest.Wait()
		if used := account.Used(); used != 0 {
			t.Errorf("%d bytes stay reserved", used)
		}
		f := publishFixture{t: t, broker: s.broker}
		f.admin, _ = s.broker.Open(t.Context(), mq.User{}, "/", nil)
		if f.takeBodies("q") != string(bytes.Repeat(body, links-1)) {
			t.Error("the queue does not hold the complete messages, and only those")
		}
	})
}

// sendLargeMessages starts a message of 1 MB on each of many connections, and then completes them, the last first.
func sendLargeMessages(t *testing.T, spoolPath string, connections int, used int64) {
	memory := budget.New(0)
	account := memory.Account(budget.Publishes)
	file := spool.New(spoolPath, memory.Account(budget.Deliveries), slog.New(slog.DiscardHandler))
	runWithServer(t, frontend.Config{Budget: memory, Spool: file}, Config{}, func(t *testing.T, s *pipeServer) {
		used = min(used, account.Limit()-2*firstReservationBytes)
		account.Add(used)
		body := patternedBody(1 << 20)
		sessions := make([]*v10test.Session, connections)
		for i := range sessions {
			sessions[i] = v10test.Begin(t, s.dial())
			sessions[i].AttachSender("/queues/q")
			for frame := range slices.Chunk(v10test.Data(body), 100_000) {
				sessions[i].Send(&wire.Transfer{DeliveryID: wire.Some(0), More: true}, frame)
			}
			synctest.Wait()
		}
		account.Release(used)
		start := time.Now()
		for _, session := range slices.Backward(sessions) {
			session.Send(&wire.Transfer{}, nil)
			if d := v10test.Expect[*wire.Disposition](session); d.State.Kind != wire.Accepted || time.Since(start) > time.Second {
				t.Fatalf("got %+v after %v", d, time.Since(start))
			}
		}
		f := publishFixture{t: t, broker: s.broker}
		f.admin, _ = s.broker.Open(t.Context(), mq.User{}, "/", nil)
		if synctest.Wait(); account.Used() != 0 || f.takeBodies("q") != string(bytes.Repeat(body, connections)) {
			t.Errorf("the messages have changed, or %d bytes stay reserved", account.Used())
		}
	})
}

func TestSlowLargeMessagesDoNotWaitForEachOther(t *testing.T) {
	sendLargeMessages(t, filepath.Join(t.TempDir(), "spool"), 30, 0)
}

func TestLargeMessageWaitsForMemoryIfTheSpoolFails(t *testing.T) {
	sendLargeMessages(t, filepath.Join(os.DevNull, "spool"), 1, math.MaxInt64)
}
