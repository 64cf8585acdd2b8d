package relocate

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/internal/fields"
)

var errLate = errors.New("a later attempt to move the queue has superseded this one")

// take brings all of the queue to its new group. Once it returns nil nothing is missing there and
// nothing changes where it was, so that the metadata may say that it has gone.
func (t *trip) take() error {
	if err := t.step(queue.Expect, nil); err != nil {
		return err
	}
	for round := 0; ; round++ {
		bytes, err := t.copyAll(true)
		if err != nil {
			return err
		}
		if bytes <= restBytes {
			break
		}
		if round == roundsMax {
			return errors.New("messages are published faster than they can be copied")
		}
	}
	if err := t.shard.Pause(t.queue); err != nil {
		return err
	}
	defer t.shard.GoOn(t.queue)
	t.held = time.Now()
	if err := t.holdAll(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(t.r.ctx, leaveWait)
	defer cancel()
	whole, err := t.shard.Leave(ctx, t.queue, t.attempt)
	if err != nil {
		return err
	}
	if _, err := t.copyAll(false); err != nil {
		return err
	}
	return t.step(queue.Arrive, whole)
}

// copyAll copies what has not been copied, and says how much that was.
func (t *trip) copyAll(slowly bool) (bytes int, err error) {
	for {
		began := time.Now()
		messages, next, err := t.shard.Copy(t.queue, t.next)
		if err != nil {
			return bytes, err
		}
		if len(messages) == 0 {
			return bytes, nil
		}
		if err := t.step(queue.Place, messages); err != nil {
			return bytes, err
		}
		bytes += len(messages)
		t.next = next
		if slowly {
			t.pause(time.Duration(len(messages))*time.Second/bytesPerSecond - time.Since(began))
		}
	}
}

// step has the leader of the new group commit a step.
func (t *trip) step(s queue.Step, what []byte) error {
	wait := stepWait
	if !t.held.IsZero() {
		wait = leaveWait
	}
	ctx, cancel := context.WithTimeout(t.r.ctx, wait)
	defer cancel()
	question := queue.AppendStep(fields.AppendUint(nil, uint64(t.queue)), s, t.queue, t.attempt, what)
	answer, err := t.r.peers.CallLeader(ctx, peer.CallStep, t.to, question)
	if err != nil {
		return err
	}
	if p := fields.Read(answer); !p.Bool() {
		return errLate
	}
	return nil
}

// holdAll has all nodes keep back what is for the queue. One that does not answer may have
// something on its way, so the queue goes only while all are there.
func (t *trip) holdAll() error {
	ctx, cancel := context.WithTimeout(t.r.ctx, peer.HoldWait)
	defer cancel()
	question := fields.AppendUint(fields.AppendUint(nil, uint64(t.queue)), t.attempt)
	nodes := t.r.host.View().Nodes()
	errs := make([]error, len(nodes))
	var asking sync.WaitGroup
	for i, n := range nodes {
		asking.Go(func() {
			if _, err := t.r.peers.Ask(ctx, n.ID, peer.CallHold, question); err != nil {
				errs[i] = fmt.Errorf("node %s did not pause publishing to the queue: %w", n.Name, err)
			}
		})
	}
	asking.Wait()
	return errors.Join(errs...)
}

// pause waits, unless the node ends.
func (t *trip) pause(d time.Duration) {
	if d <= 0 {
		return
	}
	wait := time.NewTimer(d)
	defer wait.Stop()
	select {
	case <-wait.C:
	case <-t.r.ctx.Done():
	}
}
