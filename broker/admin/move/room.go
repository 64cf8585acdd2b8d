package move

import (
	"context"
	"time"
)

const (
	// roomTimeout is how long an order waits for the consumers of a destination that would drop messages.
	roomTimeout      = 2 * time.Second
	roomPollInterval = 50 * time.Millisecond
)

// moveAsRoomAllows moves a batch in parts that make no destination drop a message. It ends the order if there are none.
func (m *Mover) moveAsRoomAllows(x *job, b batch) error {
	if !x.Order.enqueues() || x.Order.Force {
		return m.moveBatch(x, b)
	}

	for len(b.messages) > 0 && !x.isCancelled() {
		if x.destinationFull {
			return errNoProgress
		}

		n, problem, err := m.awaitRoom(x.Order, b)
		if err != nil {
			return err
		}
		if n == 0 {
			m.recordProblem(x, b, problem)
			return errNoProgress
		}

		if err := m.moveBatch(x, batch{b.to, b.messages[:n]}); err != nil {
			return err
		}
		b.messages = b.messages[n:]
	}
	return nil
}

// awaitRoom returns how many of the first messages of a batch fit, and why if that is none.
func (m *Mover) awaitRoom(o *Order, b batch) (n int, problem string, err error) {
	ctx, cancel := context.WithTimeout(m.ctx, stepTimeout)
	defer cancel()

	deadline := time.Now().Add(roomTimeout)
	for n = len(b.messages); ; n = max(1, n/2) {
		problem, err = m.queues.FindMoveProblem(ctx, o, b.to, b.messages[:n])
		switch {
		case problem == "" || err != nil:
			return n, "", err
		case n > 1:
			continue
		case time.Now().After(deadline):
			return 0, problem, nil
		}

		select {
		case <-time.After(roomPollInterval):
		case <-ctx.Done():
			return 0, "", ctx.Err()
		}
	}
}

func (m *Mover) recordProblem(x *job, b batch, problem string) {
	if b.to.Queue == "" && x.Order.checksMessages() { // the operator may not see the queues behind the exchange
		problem = "the length limit or the TTL of a destination queue would drop messages"
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	x.Total = max(x.Total, x.Moved+x.Taken+x.Stayed+uint64(len(b.messages)))
	x.Stayed = x.Total - x.Moved - x.Taken
	x.Reason = problem + ". Change that first, or add --force"
}
