package brokertest

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/internal/testwait"
	"warren/mq"
)

// Inbox records a consumer's deliveries.
type Inbox struct {
	Mu         sync.Mutex
	Deliveries []mq.Delivery
	CancelErr  error
	Changed    chan struct{}
}

// NewInbox returns an empty Inbox.
func NewInbox() *Inbox { return &Inbox{Changed: make(chan struct{}, 1)} }

// Deliver implements mq.Sink.
func (i *Inbox) Deliver(d mq.Delivery) {
	i.Mu.Lock()
	i.Deliveries = append(i.Deliveries, d)
	i.Mu.Unlock()
	i.wake()
}

// Cancelled implements mq.Sink.
func (i *Inbox) Cancelled(err error) {
	i.Mu.Lock()
	i.CancelErr = err
	i.Mu.Unlock()
	i.wake()
}

func (i *Inbox) wake() {
	select {
	case i.Changed <- struct{}{}:
	default:
	}
}

// All returns the deliveries so far.
func (i *Inbox) All() []mq.Delivery {
	i.Mu.Lock()
	defer i.Mu.Unlock()
	return slices.Clone(i.Deliveries)
}

// MustConsume starts a consumer.
func (s *Client) MustConsume(t *testing.T, spec mq.ConsumeSpec, to mq.Sink) mq.ConsumerID {
	t.Helper()
	id, err := s.Consume(t.Context(), spec, to)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// MustSettle settles deliveries, and does not wait for the commit.
func (s *Client) MustSettle(t *testing.T, v mq.Verdict, ds ...mq.Delivery) {
	t.Helper()
	var h []mq.Held
	for i := range ds {
		h = append(h, ds[i].Held())
	}
	if err := s.Settle(t.Context(), mq.Settlement{Verdict: v, Held: h}); err != nil {
		t.Fatal(err)
	}
	s.Flush()
}

// CancelAsync cancels a consumer, and returns when the cancel has finished or is blocked.
func (s *Client) CancelAsync(t *testing.T, id mq.ConsumerID) (await func()) {
	result := make(chan error, 1)
	go func() { result <- s.Cancel(t.Context(), id) }()
	synctest.Wait()
	return func() {
		t.Helper()
		if err := <-result; err != nil {
			t.Fatal(err)
		}
	}
}

// GetAll empties a queue, and returns the bodies.
func (s *Client) GetAll(t *testing.T, queue string) (bodies []string) {
	t.Helper()
	for {
		d, ok, err := s.Get(t.Context(), queue, true)
		if err != nil {
			t.Fatal(err)
		}
		if !ok {
			return bodies
		}
		bodies = append(bodies, string(d.Content.Body()))
	}
}

// AwaitGet waits for the next message of "q" and gets it.
func (s *Client) AwaitGet(t *testing.T) (d mq.Delivery) {
	t.Helper()
	testwait.For(t, "a message", func() bool {
		var ok bool
		var err error
		if d, ok, err = s.Get(t.Context(), "q", false); err != nil {
			t.Fatal(err)
		}
		return ok
	})
	return d
}

// Drain gets all messages of a queue.
func (s *Client) Drain(t *testing.T, queue string) (bodies []string, last mq.Content) {
	t.Helper()
	for {
		d, ok, err := s.Get(t.Context(), queue, true)
		if err != nil {
			t.Fatal(err)
		}
		if !ok {
			return bodies, last
		}
		bodies, last = append(bodies, string(d.Content.Body())), d.Content
	}
}

// MustGet gets a message, which the caller must settle.
func (s *Client) MustGet(t *testing.T, queue string) mq.Delivery {
	t.Helper()
	d, ok, err := s.Get(t.Context(), queue, false)
	if err != nil || !ok {
		t.Fatalf("get from %q: %v, %v", queue, ok, err)
	}
	return d
}

// ConsumeUnacked consumes n messages and returns them without settling them.
func (s *Client) ConsumeUnacked(t *testing.T, queue string, n int) (mq.ConsumerID, []mq.Delivery) {
	t.Helper()
	in, nRead := NewInbox(), 0
	id := s.MustConsume(t, mq.ConsumeSpec{Queue: queue}, in)
	testwait.For(t, "the deliveries", func() bool {
		nDelivered := len(in.All())
		s.Drained(id, nDelivered-nRead, 1<<20)
		nRead = nDelivered
		return nDelivered == n
	})
	return id, in.All()
}

// GetUntilIdle gets messages from a queue until none has arrived for a minute.
func (s *Client) GetUntilIdle(t *testing.T, queue string) (bodies []string) {
	t.Helper()
	for idleSeconds := 0; idleSeconds < 60; idleSeconds++ {
		if received := s.GetAll(t, queue); len(received) > 0 {
			bodies, idleSeconds = append(bodies, received...), 0
		}
		AdvanceTime(time.Second)
	}
	return bodies
}

// ReturnCredit returns link credit for the deliveries from index nRead on, step messages at a time. Its
// result is the new number of messages read.
func (s *Client) ReturnCredit(in *Inbox, nRead, step int) (newNRead int) {
	for all := in.All(); nRead < len(all); {
		n, bytes := min(step, len(all)-nRead), 0
		for _, d := range all[nRead:][:n] {
			bytes += len(d.Content)
		}
		s.Drained(all[nRead].Consumer, n, bytes)
		nRead += n
	}
	return nRead
}
