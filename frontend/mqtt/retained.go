package mqtt

import (
	"context"
	"slices"
	"time"

	"warren/frontend"
	"warren/frontend/mqtt/wire"
	"warren/mq"
	core "warren/mq/mqtt"
)

const (
	// retainedPageMax is the number of retained messages that one request reads. The broker also limits their size.
	retainedPageMax = 1024
	// retainedBytesMax is the size at which a retainedFeed stops reading.
	retainedBytesMax = 256 << 10
)

// offerRetained starts the retained messages of the granted requests.
func (c *connection) offerRetained(requests []subscribeRequest) error {
	alarmDeadline := time.Now().Add(alarmTimeout)
	for i := range requests {
		r := &requests[i]
		if r.err != nil || !r.wantsRetained() {
			continue
		}
		var err error
		if c.persistent {
			err = c.copyRetained(r, alarmDeadline)
		} else {
			err = c.requestRetained(r)
		}
		if err != nil {
			return err
		}
	}
	c.out.Lock()
	feed := c.subscriber.retained
	mayRead := feed != nil && feed.beginReading()
	c.out.Unlock()
	if !mayRead {
		return nil
	}
	return c.fillRetained(feed) // before the SUBACK, so that a small result is not affected by later publishes
}

// readRetained reads the page of a filter's retained messages that begins at a topic. next is empty after the
// last page.
func (c *connection) readRetained(filter, from string, limit int) (page []core.Message, next string, err error) {
	err = c.callBroker(func(ctx context.Context) error {
		var contents []mq.Content
		contents, next, err = c.mqttSession.ReadRetained(ctx, filter, from, limit)
		page = make([]core.Message, len(contents))
		for i, content := range contents {
			page[i] = core.Decode(content)
		}
		return err
	})
	return page, next, err
}

// retainedFeed holds the retained messages that are due to a transient session. It reads a page whenever the
// client has taken the previous one.
type retainedFeed struct {
	messages     []core.Delivery
	cursors      []*retainedCursor
	messageBytes int
	cursorBytes  int
	isReading    bool
}

// retainedCursor is the position of one subscription in its retained messages.
type retainedCursor struct {
	subscription core.Subscription
	from         string
}

func (r *retainedCursor) bytes() int { return frontend.ItemBytes + len(r.subscription.Filter) }

func retainedBytes(d core.Delivery) int { return 2*frontend.ItemBytes + len(d.Topic) + len(d.Payload) }

func (f *retainedFeed) isEmpty() bool { return len(f.messages) == 0 && len(f.cursors) == 0 }

func (f *retainedFeed) wantsPage() bool {
	return len(f.cursors) > 0 && f.messageBytes < retainedBytesMax
}

// beginReading reports whether the caller must call fillRetained.
func (f *retainedFeed) beginReading() bool {
	if f.isReading || !f.wantsPage() {
		return false
	}
	f.isReading = true
	return true
}

func (c *connection) requestRetained(r *subscribeRequest) error {
	c.out.Lock()
	defer c.out.Unlock()
	if c.subscriber.retained == nil {
		c.subscriber.retained = &retainedFeed{}
	}
	feed, cursor := c.subscriber.retained, &retainedCursor{subscription: r.Subscription}
	if feed.cursorBytes += cursor.bytes(); feed.cursorBytes > 2*filterBytesMax {
		return wire.Errorf(wire.QuotaExceeded, "the client keeps subscribing, but does not take its retained messages")
	}
	feed.cursors = append(feed.cursors, cursor)
	return nil
}

// cancelRetained stops reading for the subscriptions that have ended.
func (c *connection) cancelRetained() {
	c.out.Lock()
	defer c.out.Unlock()
	if feed := c.subscriber.retained; feed != nil {
		feed.cursors = slices.DeleteFunc(feed.cursors, func(r *retainedCursor) bool {
			hasEnded := c.subscriber.subscriptions.get(r.subscription.Filter) == nil
			if hasEnded {
				feed.cursorBytes -= r.bytes()
			}
			return hasEnded
		})
	}
}

// fillRetained reads pages until the feed has enough.
func (c *connection) fillRetained(feed *retainedFeed) error {
	for cursor := c.nextCursor(feed); cursor != nil; cursor = c.nextCursor(feed) {
		page, next, err := c.readRetained(cursor.subscription.Filter, cursor.from, retainedPageMax)
		if err != nil {
			return err
		}
		c.out.Lock()
		if len(feed.cursors) > 0 && feed.cursors[0] == cursor { // otherwise it was cancelled meanwhile
			c.conn.OutputMemory().Add(int64(feed.addPage(page, next)))
		}
		c.deliverLocked()
		c.out.Unlock()
	}
	return nil
}

// nextCursor returns the cursor whose page the feed needs. If there is none, it ends the reading.
func (c *connection) nextCursor(feed *retainedFeed) *retainedCursor {
	c.out.Lock()
	defer c.out.Unlock()
	if feed.isReading = feed.wantsPage(); !feed.isReading {
		return nil
	}
	return feed.cursors[0]
}

// addPage adds the page of the first cursor, and returns its size.
func (f *retainedFeed) addPage(page []core.Message, next string) (bytes int) {
	cursor := f.cursors[0]
	for i := range page {
		d := retainedDelivery(&page[i], cursor.subscription)
		f.messages, bytes = append(f.messages, d), bytes+retainedBytes(d)
	}
	f.messageBytes += bytes
	if cursor.from = next; next == "" {
		f.cursors, f.cursorBytes = f.cursors[1:], f.cursorBytes-cursor.bytes()
	}
	return bytes
}

// nextRetainedLocked takes the feed's first message, if the client can take it.
func (c *connection) nextRetainedLocked() (d core.Delivery, ok bool) {
	feed := c.subscriber.retained
	if feed.beginReading() {
		c.runTask(func() error { return c.fillRetained(feed) })
	}
	if len(feed.messages) == 0 || feed.messages[0].QoS > 0 && !c.subscriber.window.hasRoom() {
		return d, false
	}
	d, feed.messages[0] = feed.messages[0], core.Delivery{}
	feed.messages, feed.messageBytes = feed.messages[1:], feed.messageBytes-retainedBytes(d)
	c.conn.OutputMemory().Release(int64(retainedBytes(d)))
	return d, true
}

func (c *connection) discardRetainedLocked() {
	if feed := c.subscriber.retained; feed != nil {
		c.conn.OutputMemory().Release(int64(feed.messageBytes))
		*feed = retainedFeed{}
	}
}

// runTask runs a request to the broker on its own goroutine, which ends with the connection's context. An error
// closes the connection.
func (c *connection) runTask(task func() error) {
	go func() {
		defer c.conn.Recover("retained messages")
		if err := task(); err != nil {
			c.close(err)
		}
	}()
}
