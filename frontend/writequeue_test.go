package frontend

import (
	"context"
	"io"
	"log/slog"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/internal/simtime"
	"warren/mq"
)

// creditSession counts the link credit that is returned to it. Its other methods panic.
type creditSession struct {
	BrokerSession
	messages, bytes int
}

func (s *creditSession) Drained(_ mq.ConsumerID, messages, bytes int) {
	s.messages, s.bytes = s.messages+messages, s.bytes+bytes
}

// textQueue is a running WriteQueue of strings, which are written verbatim. Each item uses link credit, as a
// delivery does, and also counts against UncreditedBytesMax, as a response does.
type textQueue struct {
	*WriteQueue[string]
	client  net.Conn // has no buffer, so a write blocks until the test reads
	server  *nonblockingPipe
	session creditSession
	credit  Credit
	result  chan error
}

func withTextQueue(t *testing.T, k Keepalive, test func(*testing.T, *textQueue, chan<- struct{})) {
	simtime.Test(t, func(t *testing.T) {
		pipe, client := net.Pipe()
		server := &nonblockingPipe{Conn: pipe}
		s, tick := New(nil, Config{}, slog.New(slog.DiscardHandler)), make(chan struct{})
		c := newConn(t.Context(), s, s.config.Load(), server, "text", time.Time{})
		q := &textQueue{WriteQueue: NewWriteQueue[string](c, new(sync.Pool)), client: client, server: server, result: make(chan error, 1)}
		c.session, k.Tick = &q.session, tick
		defer client.Close()
		defer q.Finish()
		go func() { q.result <- q.Run(q.encode, k) }()
		test(t, q, tick)
	})
}

func (q *textQueue) add(text string) bool {
	q.Lock()
	defer q.Unlock()
	q.AddUncredited(len(text))
	return q.AddLocked(&text, len(text), int64(len(text)))
}

func (q *textQueue) encode(batch []string) error {
	w := q.Writer()
	w.AcquireBuffer()
	for _, text := range batch {
		w.Buf = append(w.Buf, text...)
		w.CountDelivery(&q.credit, 1, len(text))
		w.CountUncredited(len(text))
		w.ReleaseMemory(int64(len(text)))
	}
	return nil
}

func (q *textQueue) expect(t *testing.T, want string) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(q.client, got); err != nil || string(got) != want {
		t.Fatalf("read %.20q, %v; want %.20q", got, err, want)
	}
	synctest.Wait()
}

func TestCreditReturnedOnlyAfterWrite(t *testing.T) {
	withTextQueue(t, Keepalive{}, func(t *testing.T, q *textQueue, _ chan<- struct{}) {
		q.add("one")
		q.add("two")
		synctest.Wait()
		if q.session.messages != 0 {
			t.Errorf("credit before the client reads = %d messages, want 0", q.session.messages)
		}
		q.expect(t, "onetwo")
		if q.session.messages != 2 || q.session.bytes != 6 || q.memory.Bytes() != 0 {
			t.Errorf("credit = %d messages and %d bytes, memory = %d; want 2, 6 and 0", q.session.messages, q.session.bytes, q.memory.Bytes())
		}
	})
}

func TestWaitNotFullUnblocks(t *testing.T) {
	large := string(make([]byte, UncreditedBytesMax+1))
	for name, unblock := range map[string]func(*testing.T, *textQueue, context.CancelFunc){
		"client reads":         func(t *testing.T, q *textQueue, _ context.CancelFunc) { q.expect(t, large) },
		"queue closes":         func(_ *testing.T, q *textQueue, _ context.CancelFunc) { q.BeginClosing() },
		"socket fails":         func(_ *testing.T, q *textQueue, _ context.CancelFunc) { q.client.Close() },
		"context is cancelled": func(_ *testing.T, _ *textQueue, cancel context.CancelFunc) { cancel() },
	} {
		t.Run(name, func(t *testing.T) {
			withTextQueue(t, Keepalive{}, func(t *testing.T, q *textQueue, _ chan<- struct{}) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				q.add(large)
				var waiting sync.WaitGroup
				waiting.Go(func() { q.WaitNotFull(ctx) })
				synctest.Wait()
				if !q.IsStalled() {
					t.Error("IsStalled = false while the client does not read")
				}
				unblock(t, q, cancel)
				waiting.Wait()
			})
		})
	}
}

func TestFailedWriteReleasesMemoryAndSealsQueue(t *testing.T) {
	withTextQueue(t, Keepalive{}, func(t *testing.T, q *textQueue, _ chan<- struct{}) {
		q.add("being written")
		synctest.Wait()
		q.add("queued")
		q.client.Close()
		err := <-q.result
		if added := q.add("late"); err == nil || added || q.memory.Bytes() != 0 {
			t.Errorf("Run = %v, added = %v, memory = %d; want an error, false and 0", err, added, q.memory.Bytes())
		}
	})
}

func TestHeartbeatSkippedAfterOutput(t *testing.T) {
	for always, want := range map[bool]string{false: "last", true: "!last"} {
		withTextQueue(t, Keepalive{Frame: []byte("!"), Always: always}, func(t *testing.T, q *textQueue, tick chan<- struct{}) {
			tick <- struct{}{}
			q.expect(t, "!")
			q.add("output")
			q.expect(t, "output")
			tick <- struct{}{}
			q.add("last")
			q.expect(t, want)
		})
	}
}
