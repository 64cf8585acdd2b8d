package v10

import (
	"bytes"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"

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
