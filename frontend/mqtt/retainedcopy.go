package mqtt

import (
	"bytes"
	"context"
	"slices"
	"time"

	core "warren/mq/mqtt"
)

// A persistent session gets retained messages as copies in its queue, so that they have derived packet ids and
// survive a failure. All copies are committed before the SUBACK.
//
// A newer message of the topic may enter the queue between the read and the copy. So before a copy is sent, it is
// compared with the store again. A retained message is stored before it is routed: if the copy is current, all
// newer messages follow it in the queue. Otherwise the newer message reaches the client by the subscription,
// which was visible before the first read, and the copy is dropped.

// standing is the result of comparing a copy with the store.
type standing uint8

const (
	unchecked standing = iota
	current
	superseded
)

// An alarm delays a SUBACK for up to alarmTimeout. The wait is limited because the client's acknowledgements are not
// read meanwhile, and the alarm may last until it has taken its messages.
const alarmTimeout, alarmRetryDelay = 30 * time.Second, time.Second

// largeCopiesMax limits the messages above retainedBytesMax that a node copies at the same time. Each is in memory
// until its copy is committed, before the memory budget counts it.
const largeCopiesMax = 1

// copyRetained copies the retained messages of a subscription to the session's queue. If the queue is full, or
// there is an alarm after the deadline, the request is refused, so that the client knows.
func (c *connection) copyRetained(r *subscribeRequest, alarmDeadline time.Time) error {
	for from := ""; !c.conn.Closing(); {
		next, err := c.copyRetainedPage(r.Filter, from)
		switch {
		case err == core.ErrAlarm && time.Now().Before(alarmDeadline):
			<-time.After(alarmRetryDelay) // without the page, which is read again
		case isRefusal(err):
			if r.err, err = err, nil; r.previous == nil {
				_, err = c.removeSubscriptions(r.Filter)
			}
			return err
		case err != nil || next == "":
			return err
		default:
			from = next
		}
	}
	return context.Canceled
}

// copyRetainedPage copies one page. The size of a page is known only after the read, so a large one that finds no
// turn is dropped, and read again when its turn has come.
func (c *connection) copyRetainedPage(filter, from string) (next string, err error) {
	page, next, err := c.readRetained(filter, from, retainedPageMax)
	if err == nil && slices.ContainsFunc(page, func(m core.Message) bool { return len(m.Payload) > retainedBytesMax }) {
		turns := c.protocol.largeCopies
		select {
		case turns <- struct{}{}:
		default:
			clear(page)
			select {
			case turns <- struct{}{}:
			case <-c.conn.Context().Done():
				return "", context.Canceled
			}
			page, next, err = c.readRetained(filter, from, retainedPageMax)
		}
		defer func() { <-turns }()
	}
	if err != nil {
		return "", err
	}
	for i := range page {
		page[i].RetainedFor = filter
	}
	return next, c.callBroker(func(ctx context.Context) error { return c.queues().Enqueue(ctx, page) })
}

// needsCheck reports whether m is a copy that must be compared with the store. A copy with a note has passed the
// comparison. A redelivery without one may not have, because a failure marks unsent messages as redelivered too.
func (m *queued) needsCheck() bool {
	return m.message.RetainedFor != "" && m.standing == unchecked && m.Note == 0
}

// checkRetainedLocked starts to compare the consumer's first message with the store, and as many later copies as
// the same page covers.
func (q *consumer) checkRetainedLocked() {
	if q.isChecking {
		return
	}
	q.isChecking = true
	c, filter, from := q.c, q.first.message.RetainedFor, q.first.message.Topic
	var copies []*queued // only those that were queued before the read
	for m := q.first; m != nil; m = m.next {
		if m.needsCheck() && !m.isSpooled() && m.message.RetainedFor == filter && m.message.Topic >= from {
			copies = append(copies, m)
		}
	}
	c.runTask(func() error {
		page, next, err := c.readRetained(filter, from, min(len(copies), retainedPageMax))
		if err != nil {
			return err
		}
		c.out.Lock()
		defer c.out.Unlock()
		if !c.subscriber.closed { // otherwise the contents of the copies are released
			compareCopies(copies, page, next)
			q.isChecking = false
			c.deliverLocked()
		}
		return nil
	})
}

// compareCopies sets the standing of the copies whose topics precede the next page.
func compareCopies(copies []*queued, page []core.Message, next string) {
	payloads := make(map[string][]byte, len(page))
	for i := range page {
		payloads[page[i].Topic] = page[i].Payload
	}
	for _, m := range copies {
		switch payload, ok := payloads[m.message.Topic]; {
		case ok && bytes.Equal(payload, m.message.Payload):
			m.standing = current
		case ok || next == "" || m.message.Topic < next:
			m.standing = superseded
		}
	}
}
