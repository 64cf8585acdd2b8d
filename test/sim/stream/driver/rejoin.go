package driver

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"warren/amqp/wire"
	"warren/mq"
	"warren/mq/basic"
	"warren/test/sim/remote"
	"warren/test/sim/runner"
	"warren/test/sim/stream/model"
	"warren/test/sim/stream/ops"
)

// sideStream is the second stream of a Rejoin step. To the model, its messages are publishes to the program's stream,
// which the undos confirm. The rules for order, uniqueness and conservation therefore apply to the undos.
type sideStream struct {
	*program
	step     ops.Step
	name     string           // also of its policy
	messages []*model.Message // those that the next undo must bring, in order
}

// rejoin executes a Rejoin step. After a request with an unknown outcome it gives up, and the remaining messages stay unconfirmed.
func (p *program) rejoin(s ops.Step) error {
	p.sideStreams++ // the operator's steps run one at a time
	side := &sideStream{program: p, step: s, name: fmt.Sprint("side-", p.sideStreams)}
	if err := side.fill(); err != nil {
		return err
	}

	if s.Trim != "" {
		if err := side.trimAndRepair(); err != nil {
			return err
		}
	}

	if err := remote.CallOnce(p.cluster, s.Node, p.vhost, wire.QueueDelete{Queue: side.name}); err != nil {
		return err
	}
	e, err := side.awaitEntry(deletedQueue)
	if err != nil {
		return err
	}
	if err := side.undo(e, streamName); err != nil {
		return err
	}

	p.recordConfirms(side.messages...)
	return nil
}

// declareStream declares a stream that begins a segment for each chunk.
func declareStream(name string) wire.QueueDeclare {
	arguments := mq.Table{{Key: "x-queue-type", Value: "stream"}, {Key: "x-stream-max-segment-size-bytes", Value: int64(1)}}
	return wire.QueueDeclare{Queue: name, Durable: true, Arguments: arguments}
}

// fill declares the side stream, and publishes one message at a time.
func (side *sideStream) fill() error {
	s, err := remote.Connect(side.cluster, side.step.Node, side.vhost, declareStream(side.name), wire.ConfirmSelect{})
	if err != nil {
		return err
	}
	defer s.Close()

	var first *model.Message
	for i := range side.step.Count {
		m := side.newMessage(side.step, first)
		side.messages = append(side.messages, m)
		first = side.messages[0]

		s.Publish("", side.name, basic.Properties{Present: basic.HasDeliveryMode, DeliveryMode: 2}, messageBody(m))
		isStored := false
		err := remote.AwaitConfirms(s, map[uint64]*model.Message{uint64(i + 1): m}, func(_ *model.Message, stored bool) { isStored = stored })
		if err != nil || !isStored {
			return errors.Join(err, errors.New("a message was not confirmed"))
		}
	}
	return nil
}

// trimAndRepair lets a policy trim the side stream, and then undoes or erases that.
func (side *sideStream) trimAndRepair() error {
	path := "/api/policies/" + side.vhost + "/" + side.name
	policy := object{"pattern": "^" + side.name + "$", "definition": object{"max-length-bytes": 1}}
	if err := remote.Request(side.cluster, side.step.Node, http.MethodPut, path, policy, nil); err != nil {
		return err
	}

	e, err := side.awaitEntry(trimmedByPolicy)
	if err != nil {
		return err
	}
	if e.Messages > len(side.messages) {
		return fmt.Errorf("the trash has %d of the %d messages of %s", e.Messages, len(side.messages), side.name)
	}
	if err := remote.Remove(side.cluster, side.step.Node, path); err != nil {
		return err
	}

	if side.step.Trim == ops.PutBack {
		return side.undo(e, "")
	}

	trimmed := side.messages[:e.Messages]
	side.messages = side.messages[e.Messages:]
	if side.step.Trim == ops.Erased {
		side.recordErased(trimmed)
		return remote.Request(side.cluster, side.step.Node, http.MethodDelete, trashPath+"/"+e.ID, nil, nil)
	}

	if side.step.Trim == ops.Diverted {
		if isKept, err := side.divert(e); !isKept {
			return err
		}
	}

	if err := side.undo(e, streamName); err != nil {
		return err
	}
	side.recordConfirms(trimmed...)
	return nil
}

func (side *sideStream) recordErased(messages []*model.Message) {
	side.withHistory(func(*model.History) {
		for _, m := range messages {
			m.RolledBack = true
		}
	})
}

// divert starts an undo into a third stream, and deletes that for good. It reports whether the deletion has stopped the
// undo, after which the entry must still have all its messages.
func (side *sideStream) divert(e trashEntry) (isKept bool, _ error) {
	node, doomed := side.step.Node, side.name+"-doomed"
	if err := remote.CallOnce(side.cluster, node, side.vhost, declareStream(doomed)); err != nil {
		return false, err
	}

	var undo sync.WaitGroup
	undo.Go(func() { _ = side.requestUndo(node, e, doomed, nil) }) // the deletion may make it fail
	time.Sleep(runner.Milliseconds(side.step.GapMs))
	err := remote.Remove(side.cluster, node, "/api/queues/"+side.vhost+"/"+doomed+"?permanent=true")
	undo.Wait()
	if err != nil {
		return false, err
	}

	err = pollUntilSuccess(func() (err error) {
		if e, err = side.findEntry(trimmedByPolicy); err == nil && e.Undoing {
			return errors.New("an undo continues although its destination is deleted")
		}
		return err
	})
	return err == nil && e.Messages > 0, err
}

// findEntry returns the side stream's entry of a kind, or one without messages if there is none.
func (side *sideStream) findEntry(kind string) (trashEntry, error) {
	side.step.Node++
	entries, err := side.listTrash(side.step.Node)

	i := slices.IndexFunc(entries, func(e trashEntry) bool { return e.Kind == kind && e.Name == side.name })
	if i < 0 {
		return trashEntry{}, err
	}
	return entries[i], err
}

func (side *sideStream) awaitEntry(kind string) (e trashEntry, err error) {
	err = pollUntilSuccess(func() error {
		if e, err = side.findEntry(kind); err == nil && e.Messages == 0 {
			return fmt.Errorf("the trash has no entry of the kind %s with messages of %s", kind, side.name)
		}
		return err
	})
	return e, err
}

func (side *sideStream) requestUndo(node int, e trashEntry, to string, result any) error {
	return remote.Request(side.cluster, node, http.MethodPost, trashPath+"/"+e.ID+"/undo", object{"to": to, "force": true}, result)
}

// undo returns nil once an undo has been accepted and has ended. A request whose response is lost is repeated.
func (side *sideStream) undo(e trashEntry, to string) error {
	var result struct{ Remaining int }
	err := pollUntilSuccess(func() error {
		side.step.Node++
		err := side.requestUndo(side.step.Node, e, to, &result)
		if errors.Is(err, remote.ErrNotFound) { // an earlier request has succeeded, or the entry has given way on a short disk
			result.Remaining = -1
			return nil
		}
		return err
	})

	if err == nil && result.Remaining != 0 {
		return fmt.Errorf("the undo of %s has not reported its end", e.ID)
	}
	return err
}
