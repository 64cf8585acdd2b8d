package outbox

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"warren/broker/peer/peertest"
	"warren/fsm/queue"
	"warren/internal/tuning"
	"warren/mq"
)

const bulkQueue, smallQueue = 1, 2

// taggedSender numbers its messages, and learns their order from their confirms.
type taggedSender struct {
	*Sender
	t         *testing.T
	count     uint64
	confirmed []uint64
}

func newTaggedSender(t *testing.T, group mq.GroupID) *taggedSender {
	s := &taggedSender{Sender: New(group, Origin{1, 1}, &peertest.Counting{}), t: t}
	s.Lead("node", 1)
	return s
}

func (s *taggedSender) Confirm(tag uint64, _ mq.Outcome) { s.confirmed = append(s.confirmed, tag) }

func (s *taggedSender) send(m Message, bytes int) (tag uint64) {
	m.Content = append(mq.NewContent("", "q", nil, bytes), make([]byte, bytes)...)
	if err := s.Forward(&m, Waiter{Confirm: s, Tag: s.count}); err != nil {
		s.t.Fatal(err)
	}
	s.count++
	return s.count - 1
}

// messageFor returns a message from the only publisher of a queue.
func messageFor(q mq.QueueID) Message { return Message{Queues: []mq.QueueID{q}, Publisher: uint64(q)} }

func (s *taggedSender) sendBulk(q mq.QueueID) {
	for range 4096 {
		s.send(messageFor(q), 1024)
	}
}

func (s *taggedSender) commitOne() {
	s.Flush()
	if len(s.window) > 0 {
		s.Result(s.window[0].seq, queue.Applied, nil)
	}
}

// commitAll returns each message's position in the log, by tag.
func (s *taggedSender) commitAll() (positions []int) {
	for s.PendingBytes() > 0 {
		s.commitOne()
	}
	if len(s.confirmed) != int(s.count) {
		s.t.Fatalf("%d of %d messages are confirmed", len(s.confirmed), s.count)
	}

	positions = make([]int, s.count)
	for i, tag := range s.confirmed {
		positions[tag] = i
	}
	return positions
}

func TestSmallPublisherOvertakesABulkPublisher(t *testing.T) {
	s := newTaggedSender(t, 1)
	s.sendBulk(bulkQueue)
	tag := s.send(messageFor(smallQueue), 100)

	if position, want := s.commitAll()[tag], (fullBatchesInFlight+1)*batchBytes/1024; position > want {
		t.Errorf("%d messages precede it, want at most %d", position, want)
	}
}

func TestSecondBulkPublisherLeavesRoomForASmallOne(t *testing.T) {
	s := newTaggedSender(t, 1)
	s.sendBulk(bulkQueue)
	s.sendBulk(3)
	tag := s.send(messageFor(smallQueue), 100)

	if position, want := s.commitAll()[tag], (fullBatchesInFlight+2)*batchBytes/1024; position > want {
		t.Errorf("%d messages precede it, want at most %d", position, want)
	}
}

func TestPublisherDoesNotOvertakeItself(t *testing.T) {
	s := newTaggedSender(t, 1)
	s.sendBulk(bulkQueue)
	s.send(Message{Queues: []mq.QueueID{smallQueue}, Publisher: bulkQueue}, 100)

	if !slices.IsSorted(s.commitAll()) {
		t.Error("the message has overtaken those of its own publisher")
	}
}

func TestPublishersAreForgottenWithTheirBatches(t *testing.T) {
	s := newTaggedSender(t, 1)
	s.sendBulk(bulkQueue)
	for publisher := range uint64(1000) {
		s.send(Message{Queues: []mq.QueueID{bulkQueue}, Publisher: publisher}, 1024)
		s.commitOne()
	}

	if remembered := len(s.order.publishers); remembered > 0 {
		t.Errorf("%d publishers are remembered, although no batch waits", remembered)
	}
}

func TestDependentMessagesKeepTheirPlace(t *testing.T) {
	for name, m := range map[string]Message{
		"handover":     {Identity: &queue.Identity{}},
		"claim":        {Claim: &mq.Claim{}},
		"staged":       {Stage: []byte{}},
		"deduplicated": {Windows: []queue.Window{{}}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTaggedSender(t, 1)
			s.sendBulk(bulkQueue)
			m.Queues = []mq.QueueID{3}
			s.send(m, 100)
			s.send(messageFor(smallQueue), 100)

			if !slices.IsSorted(s.commitAll()) {
				t.Error("a message has overtaken another")
			}
		})
	}
}

func TestNoMessageOvertakesACommit(t *testing.T) {
	s := newTaggedSender(t, 1)
	s.sendBulk(bulkQueue)
	if err := s.BeginTransaction(t.Context(), 3); err != nil {
		t.Fatal(err)
	}
	if err := s.EndTransaction(&queue.CommitOp{Source: 3}, Waiter{Confirm: s, Tag: s.count}); err != nil {
		t.Fatal(err)
	}
	s.count++
	s.send(messageFor(smallQueue), 100)

	if !slices.IsSorted(s.commitAll()) {
		t.Error("the message has overtaken the commit")
	}
}

func TestEachQueueAndPublisherKeepsItsOrder(t *testing.T) {
	overtaken := false
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 5))
		s := newTaggedSender(t, 1)
		s.Tune(tuning.Limits{BatchBytes: 1 + r.IntN(2000)})
		tagsBySequence := map[string][]uint64{}
		for range 500 {
			queues := []mq.QueueID{mq.QueueID(1 + r.IntN(1+r.IntN(12)))}
			if r.IntN(10) == 0 {
				queues = append(queues, mq.QueueID(13+r.IntN(2)*orderSlots))
			}

			publisher := r.Uint64N(20)
			sequences := []string{fmt.Sprint("publisher ", publisher)}
			for _, q := range queues {
				sequences = append(sequences, fmt.Sprint("queue ", q))
			}

			tag := s.send(Message{Queues: queues, Publisher: publisher}, r.IntN(300))
			for _, name := range sequences {
				tagsBySequence[name] = append(tagsBySequence[name], tag)
			}
			if r.IntN(20) == 0 {
				s.commitOne()
			}
		}

		positions := s.commitAll()
		overtaken = overtaken || !slices.IsSorted(positions)
		for name, tags := range tagsBySequence {
			if !slices.IsSortedFunc(tags, func(a, b uint64) int { return positions[a] - positions[b] }) {
				t.Fatalf("seed %d: the messages of %s are out of order", seed, name)
			}
		}
	}

	if !overtaken {
		t.Error("no message has overtaken another")
	}
}
