package relocate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/mq"
)

var (
	errSuperseded = errors.New("a later attempt to move the queue has superseded this one")
	errOutpaced   = errors.New("messages are published faster than they can be copied")
)

// transferQueue copies the whole queue to its new group. On success the copy is complete and the source no longer
// changes, so the move may be committed.
func (t *relocationAttempt) transferQueue() error {
	if err := t.commitStep(queue.StepPrepare, nil); err != nil {
		return err
	}
	if err := t.copyAhead(); err != nil {
		return err
	}
	if err := t.shard.Pause(t.queue); err != nil {
		return err
	}
	defer t.shard.Unpause(t.queue)
	t.pausedAt = time.Now()
	if err := t.holdOnAllNodes(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(t.relocator.ctx, pausedStepTimeout)
	defer cancel()
	state, err := t.shard.Leave(ctx, t.queue, t.attempt)
	if err != nil {
		return err
	}
	if err := t.copyRest(); err != nil {
		return err
	}
	t.sendUndelivered()
	if err := t.commitStep(queue.StepActivate, state); err != nil {
		return err
	}
	return t.awaitStored()
}

// awaitStored lets the steps reach all responsive replicas, so that no disk has the end of the move without them.
func (t *relocationAttempt) awaitStored() error {
	v := t.relocator.host.View()
	onDisks := slices.DeleteFunc([]mq.GroupID{t.from, t.to}, func(g mq.GroupID) bool {
		_, inMemory := g.Local()
		return inMemory
	})
	if len(onDisks) == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(t.relocator.ctx, pausedStepTimeout)
	defer cancel()
	needs, err := t.relocator.peers.AwaitStored(ctx, onDisks)
	t.needs = v.RecordNeeds(needs)
	return err
}

// sendUndelivered tells the new group's leader which messages no client has received.
func (t *relocationAttempt) sendUndelivered() {
	list := t.shard.Undelivered(t.queue, t.attempt)
	leader, known := t.relocator.peers.Leader(t.to)
	if len(list.Ranges) > 0 && known {
		t.relocator.peers.NotifyQueue(leader.Node, t.to, t.queue, peer.CallUndelivered, list)
	}
}

// copyAhead copies at a limited rate while clients use the queue. Each step may find new messages, so it ends when the
// rest is small and no longer shrinks. That loses nothing, because copyRest follows the queue's closing.
func (t *relocationAttempt) copyAhead() error {
	rest := t.restBytes()
	race := catchUp{checkedRest: rest, checkedAt: time.Now()}
	for {
		start := time.Now()
		messages, next, err := t.shard.Copy(t.queue, t.nextSeq)
		if err != nil || len(messages) == 0 {
			return err
		}
		if err := t.awaitRoom(); err != nil {
			return err
		}
		if err := t.commitCopy(messages, next); err != nil {
			return err
		}
		t.sleep(time.Duration(len(messages))*time.Second/bytesPerSecond - time.Since(start))

		earlierRest := rest
		rest = t.restBytes()
		isSmall, isOutpaced := rest <= maxFinalCopyBytes, race.isLost(rest)
		if isSmall && (rest > earlierRest || isOutpaced) {
			return nil
		}
		if isOutpaced {
			return errOutpaced
		}
	}
}

// catchUp follows the race between a copy and the queue's publishers.
type catchUp struct {
	checkedRest  int64
	checkedAt    time.Time
	futileChecks int // in a row
}

// isLost takes the size of what remains to be copied, and reports whether that has stopped shrinking.
func (c *catchUp) isLost(rest int64) bool {
	if time.Since(c.checkedAt) < catchUpInterval {
		return false
	}

	c.futileChecks++
	if rest < c.checkedRest {
		c.futileChecks = 0
	}
	c.checkedRest, c.checkedAt = rest, time.Now()
	return c.futileChecks >= futileChecksMax
}

// copyRest copies the remaining messages of a queue that no longer changes.
func (t *relocationAttempt) copyRest() error {
	for {
		messages, next, err := t.shard.Copy(t.queue, t.nextSeq)
		if err != nil || len(messages) == 0 {
			return err
		}
		if err := t.commitCopy(messages, next); err != nil {
			return err
		}
	}
}

func (t *relocationAttempt) commitCopy(messages []byte, next mq.Seq) error {
	t.nextSeq = next
	return t.commitStep(queue.StepCopy, messages)
}

func (t *relocationAttempt) restBytes() int64 { return t.shard.CopyBytes(t.queue, t.nextSeq) }

// awaitRoom renews the reservation before a step, and fails if publishers or other programs have taken the space. It
// waits while a disk frees the log of the earlier steps.
func (t *relocationAttempt) awaitRoom() error {
	r := t.relocator
	for end := time.Now().Add(stepTimeout); r.disks.IsFreeing(t.to) && time.Now().Before(end) && r.ctx.Err() == nil; {
		t.sleep(freeingPoll)
	}
	return r.reserve(t.queue, t.to, t.restBytes())
}

func (t *relocationAttempt) commitStep(s queue.Step, payload []byte) error {
	timeout := stepTimeout
	if !t.pausedAt.IsZero() {
		timeout = pausedStepTimeout
	}
	ctx, cancel := context.WithTimeout(t.relocator.ctx, timeout)
	defer cancel()

	route := t.relocator.peers.ToQueue(t.queue, peer.In(t.to), nil)
	hadEffect, err := peer.CallStep.Send(ctx, route, queue.AppendStep(nil, s, t.queue, t.attempt, payload))
	if err == nil && !hadEffect {
		return errSuperseded
	}
	return err
}

// holdOnAllNodes makes all nodes hold back the queue's traffic. A node that does not respond may have traffic in
// flight, so the move requires every node. A transient queue cannot wait for a node that is down, so its move
// omits the nodes without an incarnation: the queue has dropped their consumers, and they report to the new
// group like any node that returns.
func (t *relocationAttempt) holdOnAllNodes() error {
	ctx, cancel := context.WithTimeout(t.relocator.ctx, peer.HoldWait)
	defer cancel()
	request := peer.Hold{Queue: t.queue, Attempt: t.attempt}
	v := t.relocator.host.View()
	nodes := v.Nodes()
	_, transient := t.from.Local()
	errs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		if _, running := v.Incarnation(n.ID); transient && !running {
			continue
		}
		wg.Go(func() {
			if _, err := peer.CallHold.Send(ctx, t.relocator.peers.ToNode(n.ID), request); err != nil {
				errs[i] = fmt.Errorf("node %s did not pause publishing to the queue, and a move needs all nodes: %w", n.Name, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (t *relocationAttempt) sleep(d time.Duration) {
	if d <= 0 {
		return
	}
	wait := time.NewTimer(d)
	defer wait.Stop()
	select {
	case <-wait.C:
	case <-t.relocator.ctx.Done():
	}
}
