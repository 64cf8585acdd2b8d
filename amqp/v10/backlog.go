package v10

import (
	"context"
	"sync/atomic"
	"time"

	"warren/frontend"
	"warren/mq"
)

// postponedBytesMax limits the backlogs of a connection's links together. Link credit counts messages, so it does
// not bound their bytes.
const postponedBytesMax = 4 * creditBytes

// backlog holds the messages of a publisher that the broker cannot take at once. A goroutine publishes them in order,
// and ends when none is left. The write queue's lock guards the fields.
type backlog struct {
	active   atomic.Bool // the goroutine runs; the handler reads this without the lock
	messages []*mq.Publish
	drained  chan struct{} // closed when the goroutine ends
	addedAt  time.Time     // of the latest message

	// The handler owns these, which apply to the current goroutine.
	cancel     context.CancelFunc
	hasSettled bool // a message has no outcome, so the client would not learn of its loss
}

func postponedBytes(p *mq.Publish) int64 { return int64(cap(p.Content) + frontend.ItemBytes) }

// postpone adds a copy of publish to the backlog.
func (p *publisher) postpone(publish *mq.Publish) error {
	c, b := p.link.conn, &p.backlog
	held := *publish
	held.NoWait = false
	c.Backlog().Add(postponedBytes(&held))
	c.out.Lock()
	b.messages, b.addedAt = append(b.messages, &held), time.Now()
	if !b.active.Swap(true) {
		ctx, cancel := context.WithCancel(c.Context())
		b.drained, b.cancel, b.hasSettled = make(chan struct{}), cancel, false
		c.backlogs.Go(func() {
			defer cancel()
			p.publishBacklog(ctx)
		})
	}
	b.hasSettled = b.hasSettled || !held.Mandatory
	c.out.Unlock()
	if c.Backlog().IsFull(postponedBytesMax) {
		return p.flushBacklog(c.Context())
	}
	return nil
}

// flushBacklog waits until the broker has taken the link's messages.
func (p *publisher) flushBacklog(ctx context.Context) error {
	if !p.backlog.active.Load() {
		return nil
	}
	p.link.conn.flushPending() // earlier settlements may free the memory that the backlog waits for
	select {
	case <-p.backlog.drained: // only the handler replaces the channel
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// awaitBacklogAtDetach keeps the client's next frames behind the link's messages, unless these are stalled. A stalled
// backlog is dropped if all of its messages are unsettled, because the client sends those again.
func (p *publisher) awaitBacklogAtDetach() {
	c := p.link.conn
	ctx, cancel := context.WithDeadline(c.Context(), p.backlog.addedAt.Add(c.Config.CloseTimeout))
	defer cancel()
	if p.flushBacklog(ctx) != nil && !p.backlog.hasSettled {
		p.backlog.cancel()
	}
}

// finishBacklogs waits for the backlogs of an ending connection. It drops what is left after lingerTimeout
// without progress.
func (c *connection) finishBacklogs() {
	defer c.CancelWhenStalled(lingerTimeout)()
	c.backlogs.Wait()
}

func (p *publisher) publishBacklog(ctx context.Context) {
	c := p.link.conn
	defer c.Recover("publish")
	for publish := p.nextPostponed(false); publish != nil; publish = p.nextPostponed(true) {
		bytes := postponedBytes(publish)
		p.publishPostponed(ctx, publish)
		c.Backlog().Release(bytes)
	}
}

func (p *publisher) publishPostponed(ctx context.Context, publish *mq.Publish) {
	c, s := p.link.conn, p.link.session
	if p.failure.Load() != nil {
		if publish.Mandatory {
			p.Confirm(publish.Tag, mq.Unroutable)
		}
		return
	}
	outcome, err := s.channel.PublishStaged(ctx, publish)
	c.broker.Flush() // the next message may wait for long
	if err := p.finishPublish(publish, outcome, err); err != nil {
		p.fail(err)
	}
}

// nextPostponed returns the oldest message, after removing the one that it returned before. If there is none, it
// ends the backlog.
func (p *publisher) nextPostponed(removeFirst bool) *mq.Publish {
	out, b := p.link.conn.out, &p.backlog
	out.Lock()
	defer out.Unlock()
	if removeFirst {
		b.messages[0], b.messages = nil, b.messages[1:]
		p.renewCreditLocked()
	}
	if len(b.messages) > 0 {
		return b.messages[0]
	}
	b.messages = nil
	close(b.drained)
	b.active.Store(false)
	return nil
}
