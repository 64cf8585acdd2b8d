package session

import (
	"sync"
	"time"

	"warren/broker/outbox"
	"warren/mq"
)

// A dead letter waits while a queue that it is for goes to another group. Later ones of the same source wait
// behind it, so that they keep their order. Those of other sources go on: the queue that goes may have dead
// letters of its own, and cannot leave before these have arrived.

// postponedLook is how often the first one that waits is tried again.
const postponedLook = 5 * time.Millisecond

// postponed are the dead letters that wait so. Their leader counts them as in flight, which bounds them,
// and keeps their originals.
type postponed struct {
	mu sync.Mutex
	of map[mq.QueueID][]forwarding // by source, which is here until its last one is in an outbox
}

func (p *postponed) has(source mq.QueueID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, waits := p.of[source]
	return waits
}

// add reports whether it is the first of its source.
func (p *postponed) add(source mq.QueueID, f forwarding) (first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.of == nil {
		p.of = map[mq.QueueID][]forwarding{}
	}
	line, waits := p.of[source]
	p.of[source] = append(line, f)
	return !waits
}

// take returns what has come since the last time. With nothing, the wait is over.
func (p *postponed) take(source mq.QueueID) []forwarding {
	p.mu.Lock()
	defer p.mu.Unlock()
	line := p.of[source]
	if p.of[source] = nil; len(line) == 0 {
		delete(p.of, source)
	}
	return line
}

// postpone puts a dead letter behind those of its source that wait.
func (h *Home) postpone(source mq.QueueID, f forwarding) {
	if h.postponed.add(source, f) {
		h.forwardLater(source, nil)
	}
}

// forwardLater tries in a moment what is in line, and then what else of a source waits. That goes on until
// nothing does, or the node ends.
func (h *Home) forwardLater(source mq.QueueID, line []forwarding) {
	time.AfterFunc(postponedLook, func() {
		for !h.isClosed() {
			if line = h.forwardInOrder(line); len(line) > 0 {
				h.forwardLater(source, line)
				return
			}
			if line = h.postponed.take(source); len(line) == 0 {
				return
			}
		}
	})
}

// forwardInOrder sends dead letters to where their queues are by now, up to the first that has to wait.
func (h *Home) forwardInOrder(line []forwarding) (rest []forwarding) {
	var touched []*outbox.Sender
	for len(rest) == 0 && len(line) > 0 {
		f := line[0]
		line = line[1:]
		parts, w := h.split(&f.target, f.waiter)
		for _, t := range parts {
			if part := (forwarding{t, f.message, w}); !h.forward(&part, &touched) {
				rest = append(rest, part)
			}
		}
	}
	for _, o := range touched {
		o.Flush()
	}
	return append(rest, line...)
}
