package trash

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
)

// Undos, replays and moves all ask here whether their messages fit into their destination.

// FindOverflow says which length limit would drop messages if the given ones arrived, or returns "". It ignores the
// queues that would refuse them instead, because their sender then keeps them.
func (s *Service) FindOverflow(ctx context.Context, arriving map[mq.QueueID]Size) (problem string, _ error) {
	v := s.o.Meta.View()
	for _, id := range slices.Sorted(maps.Keys(arriving)) {
		into := v.QueueByID(id)
		if into == nil || into.Role != meta.ClientQueue || into.IsStream() || !arguments.RulesOf(into).DropsHead() {
			continue
		}

		problem, err := s.findLengthProblem(ctx, into, arriving[id])
		if problem != "" || err != nil {
			return problem, err
		}
	}
	return "", nil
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
