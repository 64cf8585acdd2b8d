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

// backlog holds the messages of a publisher that the broker cannot take at once.
type backlog struct {
	frontend.BacklogQueue[*mq.Publish]
	count        atomic.Int32 // of the messages, which use the link's credit
	settledCount atomic.Int32 // of those that have no outcome, so that the client would not learn of their loss
	addedAt      time.Time    // of the latest message; owned by the handler

	dropped context.Context // ends when drop is called
	drop    context.CancelFunc
}

func (p *publisher) initBacklog() {
	p.backlog.Init(p.link.conn.Conn, p)
	p.backlog.dropped, p.backlog.drop = context.WithCancel(context.Background())
}

// postpone adds a copy of publish to the backlog, and then waits while that is full.
func (p *publisher) postpone(publish *mq.Publish) {
	b := &p.backlog
	b.addedAt = time.Now()
	b.count.Add(1)
	if !publish.Mandatory {
		b.settledCount.Add(1)
	}
	b.Add(new(*publish), int64(cap(publish.Content)+frontend.ItemBytes))
	b.AwaitSpace(postponedBytesMax, p.link.conn.flushPending)
}

// awaitBacklogAtDetach keeps the client's next frames behind the link's messages, unless these are stalled. A stalled
// backlog is dropped if all of its messages are unsettled, because the client sends those again.
func (p *publisher) awaitBacklogAtDetach() {
	c, b := p.link.conn, &p.backlog
	idle := b.Idle()
	if idle == nil {
		return
	}
	c.flushPending() // earlier settlements may free the memory that the backlog waits for
	select {
	case <-idle:
	case <-c.Context().Done():
	case <-time.After(c.Config.CloseTimeout - time.Since(b.addedAt)):
		if b.settledCount.Load() == 0 {
			b.drop()
		}
	}
}

// finishBacklogs waits for the backlogs of an ending connection. It drops what is left after frontend.OrphanTimeout
// without progress.
func (c *connection) finishBacklogs() {
	defer c.CancelWhenStalled(frontend.OrphanTimeout)()
	c.AwaitBacklog()
}

// HandleBacklogItem implements frontend.BacklogHandler.
func (p *publisher) HandleBacklogItem(publish *mq.Publish) {
	failure := p.failure.Load()
	if failure != nil {
		p.link.conn.RecordDiscarded(failureOf(*failure, actionPublish), publish.Content)
	}

	switch {
	case failure == nil:
		p.publishPostponed(publish)
	case publish.Mandatory:
		p.Confirm(publish.Tag, mq.Unroutable)
	}
	if !publish.Mandatory {
		p.backlog.settledCount.Add(-1)
	}
	p.backlog.count.Add(-1)
	p.renewCredit()
}

// FlushBacklog implements frontend.BacklogHandler.
func (p *publisher) FlushBacklog() { p.link.conn.broker.Flush() }

func (p *publisher) publishPostponed(publish *mq.Publish) {
	p.FlushBacklog() // earlier messages must not wait for this one
	ctx, cancel := context.WithCancel(p.link.conn.Context())
	defer cancel()
	defer context.AfterFunc(p.backlog.dropped, cancel)()
	outcome, err := p.link.session.channel.PublishStaged(ctx, publish)
	if err := p.finishPublish(publish, outcome, err); err != nil {
		p.fail(err)
	}
}
