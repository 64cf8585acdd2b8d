// Package retained keeps the retained messages of MQTT: the last one of each topic, in one compacted queue per vhost.
// An entry's key is the topic, and its due time is the message's expiry. Callers check permissions, and route the
// messages.
package retained

import (
	"context"
	"iter"
	"sync/atomic"

	"warren/broker/compacted"
	"warren/mq"
	"warren/mq/mqtt"
)

// QueueName is the name of a vhost's compacted queue.
const QueueName = "mqtt-retained"

// ErrFull means that a message was not retained, because its vhost would exceed the limit, or the node has no
// memory for another topic.
var ErrFull = mqtt.ErrRetainedFull

// Message is a retained message.
type Message struct {
	Topic     string
	Content   mq.Content // nil if it was not requested
	ExpiresMs int64      // 0 means never
	Bytes     int        // the size of the content
}

// Store reads and writes retained messages. It is safe for concurrent use.
type Store struct {
	queues   *compacted.Store
	nowMs    func() int64
	maxBytes atomic.Int64
	topics   *topicLimit // nil without LimitTopics
}

// New returns a Store; see SetMaxBytes.
func New(queues *compacted.Store, nowMs func() int64, maxBytes int64) *Store {
	s := &Store{queues: queues, nowMs: nowMs}
	s.SetMaxBytes(maxBytes)
	return s
}

// SetMaxBytes limits the size to which this node's writes let a vhost's messages grow; 0 is unlimited. A write that
// frees space is always accepted.
func (s *Store) SetMaxBytes(n int64) { s.maxBytes.Store(max(n, 0)) }

func nameOf(vhost string) compacted.Name { return compacted.Name{VHost: vhost, Queue: QueueName} }

func (s *Store) newWrite(topic string, c mq.Content, expiresMs int64) *compacted.Write {
	if len(c.Body()) == 0 {
		return &compacted.Write{Action: compacted.Delete, Key: topic}
	}
	return &compacted.Write{Key: topic, Content: c, DueMs: expiresMs, Bytes: uint64(s.maxBytes.Load())}
}

func errorOf(o compacted.Outcome, err error) error {
	if o.Status == compacted.Full {
		return ErrFull
	}
	return err
}

// Submit retains a message until expiresMs, or forever if that is 0. A message with an empty body clears its topic.
// See compacted.Store.Submit for done.
func (s *Store) Submit(ctx context.Context, vhost, topic string, c mq.Content, expiresMs int64, done func(error)) error {
	if err := s.admitTopic(ctx, vhost, topic, c); err != nil {
		return err
	}
	return s.queues.Submit(ctx, nameOf(vhost), s.newWrite(topic, c, expiresMs), func(o compacted.Outcome, err error) { done(errorOf(o, err)) })
}

// Set is like Submit, but waits for the commit.
func (s *Store) Set(ctx context.Context, vhost, topic string, c mq.Content, expiresMs int64) error {
	if err := s.admitTopic(ctx, vhost, topic, c); err != nil {
		return err
	}
	return errorOf(s.queues.Write(ctx, nameOf(vhost), s.newWrite(topic, c, expiresMs)))
}

// SetOnce is like Set, but a repetition with the same id has no effect, so it cannot replace a newer message.
func (s *Store) SetOnce(ctx context.Context, vhost, topic string, c mq.Content, expiresMs int64, id string) error {
	if err := s.admitTopic(ctx, vhost, topic, c); err != nil {
		return err
	}
	return errorOf(s.queues.WriteOnce(ctx, nameOf(vhost), s.newWrite(topic, c, expiresMs), id))
}

// Page returns at most limit messages whose topics match a valid filter, beginning at the topic from. The empty filter
// also matches the topics that begin with '$'. next is the following page's from, or "" at the end. Only the last page
// may be empty.
func (s *Store) Page(ctx context.Context, vhost, filter, from string, limit int, withContent bool) (messages []Message, next string, _ error) {
	for {
		page, err := s.queues.Read(ctx, nameOf(vhost), compacted.Query{From: from, Filter: filter, Limit: limit, WithContent: withContent})
		if err != nil {
			return nil, "", err
		}
		nowMs := s.nowMs()
		for _, e := range page.Entries {
			if !isExpired(&e, nowMs) {
				messages = append(messages, Message{e.Key, e.Content, e.DueMs, e.ContentBytes})
			}
		}
		if from = page.Next; len(messages) > 0 || !page.More {
			return messages, from, nil
		}
	}
}

func isExpired(e *compacted.Entry, nowMs int64) bool { return e.DueMs != 0 && e.DueMs <= nowMs }

// Match iterates over the messages of all pages, and ends after an error.
func (s *Store) Match(ctx context.Context, vhost, filter string) iter.Seq2[Message, error] {
	return func(yield func(Message, error) bool) {
		for e, err := range s.queues.Scan(ctx, nameOf(vhost), compacted.Query{Filter: filter, WithContent: true}) {
			if !isExpired(&e, s.nowMs()) && !yield(Message{e.Key, e.Content, e.DueMs, e.ContentBytes}, err) {
				return
			}
		}
	}
}

// Usage returns the number and size of a vhost's messages, as SetMaxBytes counts them. Expired messages count until
// the next Sweep.
func (s *Store) Usage(ctx context.Context, vhost string) (count, bytes uint64, _ error) {
	page, err := s.queues.Read(ctx, nameOf(vhost), compacted.Query{Limit: 1})
	return page.Count, page.Bytes, err
}

// LedUsage returns the sum of Usage over the vhosts whose queue this node leads.
func (s *Store) LedUsage() (count, bytes uint64) {
	for _, lead := range s.queues.Led() {
		if lead.Queue == QueueName {
			count, bytes = count+lead.Count, bytes+lead.Bytes
		}
	}
	return count, bytes
}

// Delete deletes the message of a topic, and reports whether there was one.
func (s *Store) Delete(ctx context.Context, vhost, topic string) (bool, error) {
	if count, _, err := s.Usage(ctx, vhost); count == 0 { // a write would create the queue
		return false, err
	}
	o, err := s.queues.Write(ctx, nameOf(vhost), &compacted.Write{Action: compacted.Delete, Key: topic})
	return o.Previous.Version != 0 && !isExpired(&o.Previous, s.nowMs()), err
}

// DeleteMatching deletes the messages that Page would return, and returns their number.
func (s *Store) DeleteMatching(ctx context.Context, vhost, filter string) (int, error) {
	return s.deleteSelected(ctx, nameOf(vhost), compacted.Query{Filter: filter})
}

// Sweep starts to delete the expired messages of the queues that this node leads.
func (s *Store) Sweep() {
	if s.topics != nil {
		s.topics.measure()
	}
	nowMs := s.nowMs()
	for _, lead := range s.queues.Led() {
		if lead.Queue == QueueName && lead.NextDueMs != 0 && lead.NextDueMs <= nowMs {
			s.queues.StartTask(lead.Name, "expire", func(ctx context.Context) error {
				_, err := s.deleteSelected(ctx, lead.Name, compacted.Query{DueBy: nowMs})
				return err
			})
		}
	}
}

// deleteSelected deletes the entries of a query unless they change meanwhile. It counts those that had not expired.
func (s *Store) deleteSelected(ctx context.Context, name compacted.Name, query compacted.Query) (deleted int, _ error) {
	for more := true; more; {
		page, err := s.queues.Read(ctx, name, query)
		if err != nil {
			return deleted, err
		}
		writes := make([]compacted.Write, len(page.Entries))
		for i, e := range page.Entries {
			writes[i] = compacted.Write{Action: compacted.Delete, Key: e.Key, Conditional: true, IfVersion: e.Version}
		}
		outcomes, err := s.queues.WriteAll(ctx, name, writes)
		if err != nil {
			return deleted, err
		}
		for _, o := range outcomes {
			if o.Status == compacted.Applied && !isExpired(&o.Previous, s.nowMs()) {
				deleted++
			}
		}
		query.From, more = page.Next, page.More
	}
	return deleted, nil
}
