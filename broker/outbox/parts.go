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
// One message after the other does so, with no more than maxPartsInFlight parts
// unanswered. Whatever else the node has for the group goes in between.

const (
	// PartBytes is how much of a content goes in one part; what is not larger goes
	// as a whole.
	PartBytes = 256 << 10
	// maxPartsInFlight is how many parts may be unanswered. It bounds what any other
	// message has before it, here and at the leader.
	maxPartsInFlight = 2
	// WholeBytesMax is the largest content that goes as a whole, while some node of
	// the cluster does not know of parts: it has to fit a frame between nodes.
	WholeBytesMax = 31 << 20
)

// partsQueue are the messages of an outbox that go in parts, in the order in
// which they do. There is one for each publisher, who waits meanwhile and whose
// own it is, and those of dead letters, which have a bound of their own
// (deadLettersInFlightBytes); so the line needs none.
type partsQueue struct {
	waiting     []*largeMessage
	total       uint64 // how many have been in line
	unsentBytes int    // bytes that have not been put into batches
	inFlight    int    // parts that are unanswered
	// forwarded is how many of those waiting Sender.Forward has put there.
	forwarded int
	supported func() bool // whether all nodes know of parts
	partBytes int         // PartBytes, or a lower limit
}

// largeMessage is a message that goes in parts, or one that comes after such a one.
type largeMessage struct {
	content   mq.Content // nil if it is not large: then end has it
	queues    []mq.QueueID
	offset    int    // up to here it has been put into batches
	end       []byte // the operation that follows its last part
	w         Waiter
	forwarded bool
	done      bool // it has been put to its end, or w was told that it will not be
}

// needsParts reports whether a message goes in parts.
func (l *partsQueue) needsParts(m *Message) bool {
	return len(m.Content) > l.partBytes && l.supported()
}

// remove takes a message out of the line. What has come of it to the state
// machine goes with the next one, or the incarnation. Runs with Sender.mu held.
func (l *partsQueue) remove(x *largeMessage) {
	if i := slices.Index(l.waiting, x); i >= 0 {
		l.waiting = slices.Delete(l.waiting, i, i+1)
		l.unsentBytes -= len(x.content) - x.offset
		if x.forwarded {
			l.forwarded--
		}
	}
	x.done, x.content = true, nil
}

// enqueueLarge is enqueue of a message that goes in parts. It returns when the
// end has its place among the messages, so that the next ones of its publisher
// come after it. If ctx ends before that, the message does not go. Runs with mu held.
func (b *Sender) enqueueLarge(ctx context.Context, m *Message, w Waiter) error {
	x := b.queueLarge(m, w)
	b.sendParts()
	b.send(false)
	if err := b.waitWhile(ctx, func() bool { return !x.done }); err != nil {
		b.large.remove(x)
		b.sendParts()
		b.send(false)
		return err
	}
	return nil // also if the outbox has ended: then w was told
}

// queueLarge puts a message in line; feed follows. Runs with mu held.
func (b *Sender) queueLarge(m *Message, w Waiter) *largeMessage {
	l := &b.large
	l.total++
	x := &largeMessage{queues: m.Queues, w: w}
	if l.needsParts(m) {
		x.content = m.Content
		x.end = queue.AppendWhole(nil, len(m.Content), len(m.Content.Body()), appendMessage(nil, m, nil))
	} else {
		x.end = appendMessage(nil, m, m.Content)
	}
	x.end = appendPast(x.end, m)
	l.waiting = append(l.waiting, x)
	l.unsentBytes += len(x.content)
	if w.Confirm != nil {
		x.w = b.registerWaiter(w)
	}
	return x
}

// sendParts puts parts into batches until enough are unanswered. Runs with mu held.
func (b *Sender) sendParts() {
	l := &b.large
	for len(l.waiting) > 0 && l.inFlight < maxPartsInFlight {
		x, before := l.waiting[0], b.size()
		if n := min(l.partBytes, len(x.content)-x.offset); n > 0 {
			b.growBuffer(n)
			b.messages = queue.AppendPart(b.messages, x.offset, len(x.content), x.content[x.offset:x.offset+n])
			x.offset += n
			l.unsentBytes -= n
			l.inFlight++
			b.parts++
		}
		if x.offset == len(x.content) {
			b.messages = append(b.messages, x.end...)
			b.countMessage(x.w)
			l.remove(x)
			b.capacity.Broadcast()
		}
		b.afterAppend(before)
	}
}

// dropLarge takes out the messages in line whose waiters match. Runs with mu held.
func (b *Sender) dropLarge(match func(*Waiter) bool) (dropped []Waiter) {
	for _, x := range slices.Clone(b.large.waiting) {
		if x.w.Confirm != nil && match(&x.w) {
			dropped = append(dropped, x.w)
			b.large.remove(x)
		}
	}
	if len(dropped) > 0 {
		b.sendParts()
		b.send(false)
		b.capacity.Broadcast()
	}
	return dropped
}

// endLarge empties the line. Runs with mu held.
func (b *Sender) endLarge() (dropped []Waiter) {
	for _, x := range slices.Clone(b.large.waiting) {
		dropped = append(dropped, x.w)
		b.large.remove(x)
	}
	return dropped
}
