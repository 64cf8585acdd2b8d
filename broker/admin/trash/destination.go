package trash

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"warren/broker/outbox/blocking"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
)

// Moves, undos, replays and restores all ask here whether their messages are safe in their destination.

// harmlessTTLMs is the TTL from which an operator has time to start consumers, or to notice that they are too slow.
const harmlessTTLMs = 60 * 60 * 1000

// Arrival describes the messages that a command is about to send to one queue.
type Arrival struct {
	Size
	// TTLMs is the TTL that they are meant to have, or negative for none. A queue with a shorter one would drop them.
	// With 0, no TTL is a problem.
	TTLMs int64
	// MustStay is set if they must not be refused either, or be dead-lettered for a TTL.
	MustStay bool
}

// FindProblem says which limit or TTL of their destinations would drop messages, or returns "".
func (s *Service) FindProblem(ctx context.Context, arrivals map[mq.QueueID]Arrival) (problem string, _ error) {
	v := s.o.Meta.View()
	for _, id := range slices.Sorted(maps.Keys(arrivals)) {
		into := v.QueueByID(id)
		if into == nil {
			continue
		}

		problem, err := s.findProblem(ctx, into, arrivals[id])
		if problem != "" || err != nil {
			return problem, err
		}
	}
	return "", nil
}

// findProblem is FindProblem for one queue. Its ID is 0 if it does not exist yet.
func (s *Service) findProblem(ctx context.Context, into *meta.Queue, a Arrival) (string, error) {
	rules, ttlMs := arguments.RulesOf(into), arguments.MessageTTL(into)
	if into.Role != meta.ClientQueue || into.IsStream() {
		return "", nil
	}

	if rules.DropsHead() || rules.Limited() && a.MustStay {
		problem, err := s.findLengthProblem(ctx, into, a.Size)
		if problem != "" || err != nil {
			return problem, err
		}
	}

	isShorter := ttlMs >= 0 && (a.TTLMs < 0 || ttlMs < a.TTLMs)
	isDelay := rules.DeadLetter && !a.MustStay
	if !isShorter || isDelay || ttlMs >= harmlessTTLMs {
		return "", nil
	}
	return fmt.Sprintf("the message TTL of %v of queue '%s' would drop the messages that no consumer takes in time", mq.Duration(ttlMs), into.Name), nil
}

// findLengthProblem says which length limit of a queue the arriving messages would exceed, or returns "".
func (s *Service) findLengthProblem(ctx context.Context, into *meta.Queue, arriving Size) (string, error) {
	rules := arguments.RulesOf(into)
	if !rules.Limited() {
		return "", nil
	}

	var present Report
	if into.ID != 0 {
		var err error
		if present, err = s.ask(ctx, into.ID, into.Group, Request{Action: Observe}); err != nil {
			return "", err
		}
	}

	outcome := "drop"
	if rules.Refuse {
		outcome = "refuse"
	}
	messages, bytes := int64(present.Ready+arriving.Messages), int64(present.ReadyBytes)+arriving.BodyBytes
	switch {
	case rules.MaxLength >= 0 && messages > rules.MaxLength:
		return fmt.Sprintf("the limit max-length %d of queue '%s' would %s %d of %d messages", rules.MaxLength, into.Name, outcome, messages-rules.MaxLength, messages), nil
	case rules.MaxBytes >= 0 && bytes > rules.MaxBytes:
		return fmt.Sprintf("the limit max-length-bytes %d of queue '%s' would %s messages, which have %d bytes", rules.MaxBytes, into.Name, outcome, bytes), nil
	}
	return "", nil
}

// findQuotaProblem says whether kept messages would take their vhost beyond its quota, and so block its publishers. A move
// adds nothing to a vhost, and a backup that was taken at a quota must fit again.
func (s *Service) findQuotaProblem(vhost string, arriving Size) string {
	quota, hasQuota := s.o.Quotas()[vhost]
	if !hasQuota || arriving.Messages == 0 || quota.UsedBytes+arriving.StoredBytes <= quota.MaxBytes {
		return ""
	}
	return fmt.Sprintf("the messages have %d bytes, and the limit max-bytes of vhost '%s' leaves room for %d", arriving.StoredBytes, vhost, max(0, quota.MaxBytes-quota.UsedBytes))
}

// findRoomProblem says which disk of a group has no room for a copy of kept messages, or returns "".
func (s *Service) findRoomProblem(group mq.GroupID, kept Size) string {
	// A disk's room includes the kept messages, but the originals cannot give way to their own copy.
	lack, isLacking := errors.AsType[*blocking.NoRoomError](s.o.CheckRoom(0, group, 2*kept.StoredBytes))
	if !isLacking {
		return ""
	}

	lack.NeededBytes, lack.RoomBytes = kept.StoredBytes, max(0, lack.RoomBytes-kept.StoredBytes)
	return lack.Error()
}
