package outbox

import (
	"context"
	"slices"

	"warren/fsm/queue"
	"warren/mq"
)

// A message that is too large for one batch goes to its group in parts, each a
// numbered operation like all others, so that whatever keeps batches in order,
// sends them again and answers them does so for parts, too. The state machine
// puts them together (queue.EnqueuePart), and their end is the message: it is
// what the group answers for, what a queue may refuse, and what has a place in
// the order of messages.
//
// One message after the other does so, with no more than partsBusy parts
// unanswered. Whatever else the node has for the group goes in between.

const (
	// PartBytes is how much of a content goes in one part; what is not larger goes
	// as a whole.
	PartBytes = 256 << 10
	// partsBusy is how many parts may be unanswered. It bounds what any other
	// message has before it, here and at the leader.
	partsBusy = 2
	// WholeBytesMax is the largest content that goes as a whole, while some node of
	// the cluster does not know of parts: it has to fit a frame between nodes.
	WholeBytesMax = 31 << 20
)

// partsQueue are the messages of an outbox that go in parts, in the order in
// which they do. There is one for each publisher, who waits meanwhile and whose
// own it is, and those of dead letters, which have a bound of their own
// (deadLettersInFlightBytes); so the line needs none.
type partsQueue struct {
	waiting []*largeMessage
	last    uint64 // how many have been in line
	owed    int    // bytes that have not been put into batches
	busy    int    // parts that are unanswered
	// forwarded is how many of those waiting Sender.Forward has put there.
	forwarded int
	able      func() bool // whether all nodes know of parts
	partBytes int         // PartBytes, or a lower limit
}

// largeMessage is a message that goes in parts, or one that comes after such a one.
type largeMessage struct {
	content   mq.Content // nil if it is not large: then end has it
	queues    []mq.QueueID
	at        int    // up to here it has been put into batches
	end       []byte // the operation that follows its last part
	w         Waiter
	forwarded bool
	over      bool // it has been put to its end, or w was told that it will not be
}

// takes reports whether a message goes in parts.
func (l *partsQueue) takes(m *Message) bool {
	return len(m.Content) > l.partBytes && l.able()
}

// remove takes a message out of the line. What has come of it to the state
// machine goes with the next one, or the incarnation. Runs with Sender.mu held.
func (l *partsQueue) remove(x *largeMessage) {
	if i := slices.Index(l.waiting, x); i >= 0 {
		l.waiting = slices.Delete(l.waiting, i, i+1)
		l.owed -= len(x.content) - x.at
		if x.forwarded {
			l.forwarded--
		}
	}
	x.over, x.content = true, nil
}

// enqueueLarge is enqueue of a message that goes in parts. It returns when the
// end has its place among the messages, so that the next ones of its publisher
// come after it. If ctx ends before that, the message does not go. Runs with mu held.
func (b *Sender) enqueueLarge(ctx context.Context, m *Message, w Waiter) error {
	x := b.line(m, w)
	b.feed()
	b.send(false)
	if err := b.wait(ctx, func() bool { return !x.over }); err != nil {
		b.large.remove(x)
		b.feed()
		b.send(false)
		return err
	}
	return nil // also if the outbox has ended: then w was told
}

// line puts a message in line; feed follows. Runs with mu held.
func (b *Sender) line(m *Message, w Waiter) *largeMessage {
	l := &b.large
	l.last++
	x := &largeMessage{queues: m.Queues, w: w}
	if l.takes(m) {
		x.content = m.Content
		x.end = queue.AppendWhole(nil, len(m.Content), len(m.Content.Body()), appendMessage(nil, m, nil))
	} else {
		x.end = appendMessage(nil, m, m.Content)
	}
	x.end = appendPast(x.end, m)
	l.waiting = append(l.waiting, x)
	l.owed += len(x.content)
	if w.Confirm != nil {
		x.w = b.watch(w)
	}
	return x
}

// feed puts parts into batches until enough are unanswered. Runs with mu held.
func (b *Sender) feed() {
	l := &b.large
	for len(l.waiting) > 0 && l.busy < partsBusy {
		x, before := l.waiting[0], b.size()
		if n := min(l.partBytes, len(x.content)-x.at); n > 0 {
			b.growBuffer(n)
			b.messages = queue.AppendPart(b.messages, x.at, len(x.content), x.content[x.at:x.at+n])
			x.at += n
			l.owed -= n
			l.busy++
			b.parts++
		}
		if x.at == len(x.content) {
			b.messages = append(b.messages, x.end...)
			b.awaitMessage(x.w)
			l.remove(x)
			b.capacity.Broadcast()
		}
		b.added(before)
	}
}

// giveUpLarge takes out the messages in line whose waiters match. Runs with mu held.
func (b *Sender) giveUpLarge(match func(*Waiter) bool) (over []Waiter) {
	for _, x := range slices.Clone(b.large.waiting) {
		if x.w.Confirm != nil && match(&x.w) {
			over = append(over, x.w)
			b.large.remove(x)
		}
	}
	if len(over) > 0 {
		b.feed()
		b.send(false)
		b.capacity.Broadcast()
	}
	return over
}

// endLarge empties the line. Runs with mu held.
func (b *Sender) endLarge() (over []Waiter) {
	for _, x := range slices.Clone(b.large.waiting) {
		over = append(over, x.w)
		b.large.remove(x)
	}
	return over
}
