package shard

import (
	"slices"
	"time"

	"warren/broker/dispatch"
	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/format"
)

const (
	// heldStallTime is how long a client may hold messages without settling any. A queue with
	// x-consumer-timeout expects long jobs, and allows half of that timeout if it is longer.
	heldStallTime = time.Minute
	// handoverStallTime is how long a handover may wait for its destination. It exceeds any failover.
	handoverStallTime = 20 * time.Second
	// An imbalance needs a consumer with imbalanceMessagesMin. It ends when no other has waited for imbalanceMemory.
	imbalanceMessagesMin = 10
	imbalanceMemory      = 15 * time.Second
)

// StallKind identifies what a Stall waits for.
type StallKind uint8

// The kinds of stalls.
const (
	Held          StallKind = iota // clients hold messages, and settle none
	DeadLetters                    // dead letters wait for their destination
	Delayed                        // due messages of a delayed exchange wait for their destination
	Moved                          // messages that an operator moves wait for their destination
	KeyHeld                        // messages wait for an earlier one with their key, which does not leave
	LookAheadFull                  // the keys of waiting messages fill their memory, so later messages wait whatever their key
	Committed                      // the messages of atomic transactions wait for their destination
	Published                      // wills or QoS 2 messages of MQTT wait for their destination
	Imbalanced                     // one consumer works through a backlog of its own, while others wait
	AwaitingETA                    // consumers keep tasks until they are due, which is no fault
	TimedOut                       // consumers have settled nothing since a delivery timed out
	Due                            // scheduled messages are due, and wait for room in their queue
)

// Stall is work of one queue that makes no progress. Handovers outlive their queue, so it may be deleted.
type Stall struct {
	Kind                StallKind
	Queue               mq.QueueID
	VHost, Name         string
	Messages, Consumers int
	For                 time.Duration
	Key                 string       // quoted; only for KeyHeld and LookAheadFull
	Head                mq.Seq       // the oldest message with Key
	Holder              dispatch.Key // the client that causes a Held, KeyHeld, Imbalanced or TimedOut stall, or zero
}

// stalls finds the work of a leader that makes no progress. Its cost does not depend on the number of idle
// queues.
type stalls struct {
	featureBase
	holding      map[mq.QueueID]bool         // the queues whose last sample had unacknowledged messages
	imbalances   map[mq.QueueID]imbalanceRun // of queues in holding
	withTimeouts map[mq.QueueID]bool         // the queues that have had a consumer with a timeout
}

// imbalanceRun is a period during which one consumer has held many messages while others waited.
type imbalanceRun struct {
	firstMs, lastMs int64
	firstOldest     mq.Seq // the queue's oldest message at firstMs
	waiting         int    // the waiting consumers at lastMs
}

func (st *stalls) noteUnacked(id mq.QueueID, unacked uint64) {
	if unacked > 0 {
		st.holding[id] = true
	} else {
		delete(st.holding, id)
		delete(st.imbalances, id)
	}
}

// Stalls returns the stalled work of the queues that this node leads. It must be called every few seconds,
// because a client's idle time counts from the first call that observes it.
func (s *Replica) Stalls() (all []Stall) {
	s.withLeader(func(l *leader) {
		all = l.keyOrders.appendStalls(l.stalls.appendTimedOut(l.stalls.appendHeld(l.stalls.handovers())))
	})
	return all
}

func (st *stalls) handovers() (all []Stall) {
	for _, w := range st.l.sender.Waiting(handoverStallTime) {
		x := Stall{Kind: DeadLetters, Queue: w.Source.Source(), VHost: w.Address.VHost, Name: w.Address.Queue, Messages: w.Messages, For: w.For}
		switch w.Address.Why {
		case address.DelayOver:
			if x.Kind = Delayed; w.Address.IsDueInQueue() {
				x.Kind = Due
			}
		case address.Moved, address.Undone, address.Replayed:
			x.Kind = Moved
		case address.Committed:
			x.Kind = Committed
		case address.Published:
			x.Kind = Published
		}
		all = append(all, x)
	}
	return all
}

func (st *stalls) appendHeld(all []Stall) []Stall {
	termMs := 1 + time.Since(st.l.termStart).Milliseconds()
	for id := range st.holding {
		q := st.l.queues[id]
		if q == nil {
			continue
		}
		awaitsETA := func(seq mq.Seq) bool { return q.rec.Role == meta.ClientQueue && st.awaitsETA(id, seq) }
		idle := q.dispatcher.ObserveHolders(termMs, q.heldStallMs(), awaitsETA)
		switch {
		case idle.Holders > 0:
			x := q.newStall(Held, idle.Messages, idle.LongestMs)
			x.Consumers, x.Holder = idle.Holders, idle.Longest
			all = append(all, x)
		case awaitsETA(st.findOldest(id)):
			delete(st.imbalances, id)
			all = append(all, q.newStall(AwaitingETA, 0, 0))
		default:
			all = st.appendImbalanced(all, q, termMs)
		}
	}
	return all
}

func (st *stalls) forget(q *leaderQueue) { delete(st.withTimeouts, q.id) }

// appendTimedOut omits the queues for which all has a Held stall.
func (st *stalls) appendTimedOut(all []Stall) []Stall {
	termMs := 1 + time.Since(st.l.termStart).Milliseconds()
	for id := range st.withTimeouts {
		q := st.l.queues[id]
		if q == nil || !q.dispatcher.HasProbation() {
			continue
		}

		silent := q.dispatcher.ObserveTimedOut(termMs, heldStallTime.Milliseconds())
		if silent.Holders > 0 && !slices.ContainsFunc(all, func(x Stall) bool { return x.Queue == id && x.Kind == Held }) {
			x := q.newStall(TimedOut, silent.Messages, silent.LongestMs)
			x.Consumers, x.Holder = silent.Holders, silent.Longest
			all = append(all, x)
		}
	}
	return all
}

// findOldest returns the first message of a queue that is not scheduled, or 0.
func (st *stalls) findOldest(id mq.QueueID) mq.Seq {
	stored := st.state.Queue(id)
	if stored == nil {
		return 0
	}
	oldest, _ := st.l.queues[id].dispatcher.FirstUnscheduled(stored)
	return oldest
}

// awaitsETA reports whether a message is a task that is not overdue. Celery's workers keep such a task unacknowledged
// until the time in its header. The result is false for a message that is only on disk.
func (st *stalls) awaitsETA(id mq.QueueID, seq mq.Seq) bool {
	const header = "eta"
	content, inMemory := st.bodies.Inspect(uint64(id), uint64(seq))
	if !inMemory || !format.MayContain(content, header) {
		return false
	}
	text, _ := format.Headers(content).String(header)
	due, err := time.Parse(time.RFC3339, text)
	return err == nil && st.nowMs() < due.Add(heldStallTime).UnixMilli()
}

func (st *stalls) appendImbalanced(all []Stall, q *leaderQueue, termMs int64) []Stall {
	b, oldest := q.dispatcher.Imbalance(), st.findOldest(q.id)
	run, began := st.imbalances[q.id]
	continues := began && termMs-run.lastMs <= imbalanceMemory.Milliseconds()
	allAreBusy := b.Waiting == 0 && !continues
	if oldest == 0 || b.Messages < imbalanceMessagesMin || allAreBusy {
		delete(st.imbalances, q.id)
		return all
	}
	if !began {
		run = imbalanceRun{firstMs: termMs, firstOldest: oldest}
	}
	if b.Waiting > 0 {
		run.lastMs, run.waiting = termMs, b.Waiting
	}
	st.imbalances[q.id] = run

	// The messages of a fast consumer are young, however many it holds. One that keeps tasks until they are
	// due does not work on the oldest.
	enqueuedMs, _ := st.enqueueTimes.At(q.id, oldest)
	forMs := min(termMs-run.firstMs, st.nowMs()-enqueuedMs)
	if forMs < q.heldStallMs()/2 || oldest == run.firstOldest {
		return all
	}
	x := q.newStall(Imbalanced, b.Messages, forMs)
	x.Consumers, x.Holder = run.waiting, b.Largest
	return append(all, x)
}

func (q *leaderQueue) newStall(kind StallKind, messages int, forMs int64) Stall {
	return Stall{Kind: kind, Queue: q.id, VHost: q.rec.VHost, Name: q.rec.Name, Messages: messages, For: time.Duration(forMs) * time.Millisecond}
}

// heldStallMs returns the queue's value of heldStallTime.
func (q *leaderQueue) heldStallMs() int64 {
	timeoutMs, _ := q.rec.EffectiveArgs().Int("x-consumer-timeout")
	return max(heldStallTime.Milliseconds(), timeoutMs/2)
}
