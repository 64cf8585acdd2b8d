package driver

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"warren/amqp/wire"
	"warren/test/sim/remote"
	"warren/test/sim/undo/model"
	"warren/test/sim/undo/ops"
)

const (
	drainIdleMs = 60
	// refillIdleMs replaces it for a queue that dead letters wait for. After a refusal, their source sends the next
	// only when all that it had in flight were refused too.
	refillIdleMs = 1000
	// lateWait is how long messages may still be on their way once the trash is empty.
	lateWait = 25 * time.Second
	// roundsMax limits the rounds of undos. An entry can need another undo first, and a queue can expire again.
	roundsMax = 60
)

// bringAllBack consumes what the healed cluster offers, then undoes all that is listed, and consumes that too.
func (p *program) bringAllBack() error {
	p.isVerifying = true
	if err := retry(p.ensureRetention); err != nil {
		return err
	}
	p.awaitDelays()
	p.drainAll()

	if err := p.undoAll(); err != nil {
		return err
	}
	p.replayAll()
	p.drainAll()

	// Only a missing message is worth a wait.
	p.history.IsComplete = true
	isMissing := func(v model.Violation) bool { return v.Property == model.Conservation }
	for pause := retryPause; pause < lateWait && slices.ContainsFunc(p.check(), isMissing); pause *= 2 {
		time.Sleep(pause)
		if err := p.undoAll(); err != nil {
			return err
		}
		p.drainAll()
	}
	return nil
}

// ensureRetention reverts a change of the retention that has arrived after its reversal.
func (p *program) ensureRetention(node int) error {
	l, err := p.listTrash(node)
	if err != nil || l.RetentionMs == defaultRetentionMs {
		return err
	}
	return p.setRetention(node, defaultRetentionMs)
}

func (p *program) awaitDelays() {
	for _, m := range p.history.Messages {
		time.Sleep(m.From + m.Delay - p.Now())
	}
}

func (p *program) undoAll() error {
	var problem string
	for round := range roundsMax {
		l, err := p.listTrash(round)
		if err != nil || len(l.Unavailable) > 0 {
			problem = fmt.Sprintf("the listing lacks the groups %v, error %v", l.Unavailable, err)
			time.Sleep(retryPause)
			continue
		}

		if problem = p.undoListed(l.Entries, round); problem == "" {
			return nil
		}
		if round > 0 { // the entry of a purge needs its queue, which may be gone for good
			p.runCommand(ops.Step{Op: ops.Declare, Node: round}, nil)
			time.Sleep(time.Duration(round-1) * retryPause / 4)
		}
	}
	return fmt.Errorf("the trash cannot be undone: %s", problem)
}

// undoListed undoes entries, newest first. It describes the last that had messages, or returns "" if none had.
func (p *program) undoListed(entries []listedEntry, round int) (problem string) {
	hasVHost := slices.ContainsFunc(entries, func(e listedEntry) bool { return e.Kind == model.DeletedVHost })
	for _, e := range entries {
		if e.Messages == 0 && e.Kind != model.DeletedVHost {
			continue
		}

		s := ops.Step{Op: ops.Undo, Node: round, Force: true}
		if e.Name == ops.Narrow { // it would wait for the consumer
			s.ToQueue = ops.Second
		}

		// An undo in progress may be waiting for room.
		if e.Undoing {
			problem = fmt.Sprintf("%v is still being undone", e.record)
			continue
		}

		// The entries of a deleted vhost cannot return without its own. The model requires that this was erased.
		c := p.runCommand(s, e.record)
		if hasVHost || !strings.Contains(c.Error, "virtual host") || !strings.Contains(c.Error, "deleted since") {
			problem = fmt.Sprintf("%v: %s %s", e.record, c.Outcome, c.Error)
		}
	}

	if problem != "" {
		p.drainAll()
	}
	return problem
}

// replayAll replays all that one queue has acknowledged.
func (p *program) replayAll() {
	if p.history.Program.Keeping != "" {
		p.runCommand(ops.Step{Op: ops.Replay, Queue: ops.First, SinceMs: int(p.Now().Milliseconds()), Force: true}, nil)
	}
}

func (p *program) drainAll() {
	var drains sync.WaitGroup
	for _, queue := range p.history.Program.Queues {
		drains.Go(func() { p.drain(queue) })
	}
	drains.Wait()
}

// drain acknowledges the messages of a queue. It must get as many as the queue has counted, so a count that includes
// kept messages is noticed.
func (p *program) drain(queue string) {
	count := p.countReady(queue)
	step := ops.Step{Op: ops.Consume, Queue: queue, Settlement: ops.Ack, Count: math.MaxInt, Prefetch: 100, LastsMs: drainIdleMs}
	if queue == ops.Dead && p.history.Program.IsDeadFull {
		step.LastsMs = refillIdleMs
	}

	for ; count > 0; step.LastsMs *= 2 {
		received := p.consume(step)
		if count = p.countReady(queue); count > 0 && received == 0 && step.LastsMs > 5000 {
			p.report("count", "%s counts %d ready messages, but delivers none", queue, count)
			return
		}
	}
}

// countReady returns 0 for a queue that does not exist.
func (p *program) countReady(queue string) int {
	s, err := remote.Connect(p.Clusters[0], 0, p.vhost)
	if err != nil {
		return 0
	}
	defer s.Close()

	s.Send(1, wire.QueueDeclare{Queue: queue, Passive: true})
	response, _ := s.Next()
	if declared, ok := response.(*wire.QueueDeclareOk); ok {
		return int(declared.MessageCount)
	}
	return 0
}

// fillTrash removes a few more messages, and the queues that keep acknowledged ones.
func (p *program) fillTrash() error {
	// The history is complete, so these steps get one of their own.
	last := &program{workload: p.workload, vhost: p.vhost, history: model.History{Program: p.history.Program}}
	if p.history.Program.Keeping != "" {
		last.publish(ops.Step{Queue: ops.First, Count: 3, Bytes: 100})
		return p.deleteVHost()
	}

	for _, s := range []ops.Step{{Op: ops.Purge, Queue: ops.First}, {Op: ops.DeleteQueue, Queue: ops.Second}} {
		last.publish(ops.Step{Queue: s.Queue, Count: 3, Bytes: 100})
		last.runCommand(s, nil)
	}
	return nil
}

func (p *program) deleteVHost() error {
	return retry(func(node int) error { return remote.Remove(p.Clusters[0], node, "/api/vhosts/"+p.vhost) })
}
