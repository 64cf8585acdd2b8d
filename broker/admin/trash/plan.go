package trash

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
)

// UndoOptions change what an undo does.
type UndoOptions struct {
	// To, if set, is an existing queue of the entry's vhost that takes the messages. Nothing is recreated.
	To string
	// Force returns the messages although a limit or a TTL may drop some.
	Force bool
	// JoinsVHost lets a vhost that was created again take back the contents of the deleted one, without its permissions.
	JoinsVHost bool
	// SeesAllQueues lets an error name the queues behind an exchange.
	SeesAllQueues bool
}

// Plan is what an undo will do.
type Plan struct {
	Entry *Entry
	// Ops recreate the objects that do not exist now.
	Ops []meta.Op
	// Transfers has an element for each queue with messages.
	Transfers []Transfer
	// Notes say what does not come back, or comes back differently.
	Notes []string

	options   UndoOptions
	deferrals []meta.Op // see bindingDeferral
	joins     bool      // Ops leave out what a newer vhost must not get
}

// Transfer is the return of one queue's messages.
type Transfer struct {
	Part
	To string // the name of the destination, in the entry's vhost; empty if the messages go where they were going

	into *meta.Queue // has the effective arguments; its ID is 0 if the undo creates it, or To is empty
}

// PlanUndo checks that an entry can be undone, and changes nothing.
func (s *Service) PlanUndo(ctx context.Context, e *Entry, options UndoOptions) (*Plan, error) {
	v, err := s.current(ctx)
	if err != nil {
		return nil, err
	}
	if err := checkVHost(v, e, options); err != nil {
		return nil, err
	}

	if e.resumption != nil && options.To == "" {
		return s.planResumption(ctx, v, e, options)
	}

	recreation := newRecreation(v, s.o.Operator, e)
	plan := &Plan{Entry: e, options: options, joins: recreation.joins}
	if e.IsDeletion() && options.To == "" {
		if err := recreation.selectOps(); err != nil {
			return nil, err
		}
		plan.Ops, plan.Notes, plan.deferrals = recreation.ops, recreation.notes, recreation.deferral.listOps()
	}

	for _, part := range e.Parts {
		if part.IsUndoing {
			continue
		}

		into, err := recreation.findDestination(&part, options.To)
		if err != nil {
			return nil, err
		}
		if part.Messages > 0 {
			plan.Transfers = append(plan.Transfers, Transfer{Part: part, To: into.Name, into: into})
		}
	}

	if err := s.planStreams(ctx, plan); err != nil {
		return nil, err
	}
	s.noteLackOfRoom(plan)
	if options.Force {
		return plan, s.noteExceededLimits(ctx, plan)
	}
	if recreation.conflict != "" {
		return plan, mq.Errorf(mq.PreconditionFailed, "nothing was changed, because %s. Delete the new one first, or undo with --force", recreation.conflict)
	}
	return plan, s.checkTransfers(ctx, plan)
}

// planResumption plans to send dead letters or delayed messages on. They wait for a queue that refuses them, as they did before.
func (s *Service) planResumption(ctx context.Context, v *meta.View, e *Entry, options UndoOptions) (*Plan, error) {
	plan := &Plan{Entry: e, options: options, Transfers: []Transfer{{Part: e.Parts[0], into: &meta.Queue{}}}}
	if options.Force {
		return plan, nil
	}

	to, source := e.resumption.Resumed(), v.QueueByID(e.Parts[0].Queue)
	targets := to.Targets(v)
	if corrected := e.resumption.Corrected(source); corrected != nil {
		maps.Copy(targets, corrected.Resumed().Targets(v))
	}

	arrivals := map[mq.QueueID]Arrival{}
	for id := range targets {
		if !slices.Contains(e.resumption.Reached, id) {
			arrivals[id] = Arrival{Size: e.Size, TTLMs: -1}
		}
	}

	problem, err := s.FindProblem(ctx, arrivals)
	if err != nil || problem == "" {
		return plan, err
	}
	if !options.SeesAllQueues {
		problem = "its length limit or TTL would drop messages"
	}
	return plan, mq.Errorf(mq.PreconditionFailed, "nothing was changed, because of a queue to which the messages may be routed: %s. Change that first, or undo with --to QUEUE or --force", problem)
}

func checkVHost(v *meta.View, e *Entry, options UndoOptions) error {
	if options.To != "" && (e.Kind == DeletedVHost || e.Kind == DeletedExchange) {
		return mq.Errorf(mq.PreconditionFailed, "entry %s is not about queues, so --to does not apply", e.ID)
	}
	if options.JoinsVHost && e.Kind != DeletedVHost {
		return mq.Errorf(mq.PreconditionFailed, "entry %s is not a deleted virtual host, so --join-vhost does not apply", e.ID)
	}

	if e.IsDeletion() {
		if err := v.CheckVHostOf(e.deletion); err != nil && !options.JoinsVHost {
			return err
		}
	} else if e.OfEarlierVHost {
		return mq.Errorf(mq.PreconditionFailed, "virtual host '%s' was deleted since: this entry can only be undone after that deletion", e.VHost)
	}
	return nil
}

// checkTransfers refuses an undo whose messages a limit or a TTL would drop again.
func (s *Service) checkTransfers(ctx context.Context, plan *Plan) error {
	if problem := s.findQuotaProblem(plan.Entry.VHost, plan.size()); problem != "" {
		return mq.Errorf(mq.PreconditionFailed, "nothing was changed, because %s. Raise that first, or undo with --force", problem)
	}

	arriving := plan.sumByDestination()
	return forEach(len(plan.Transfers), func(i int) error {
		t := &plan.Transfers[i]
		if t.Role != meta.ClientQueue || t.IsStream() {
			return nil
		}

		problem, err := s.findProblem(ctx, t.into, Arrival{Size: *arriving[t.To], MustStay: true}) // the messages know their own TTLs
		if err == nil && problem == "" {
			problem, err = s.findTTLProblem(ctx, plan.Entry, t)
		}
		if err != nil || problem == "" {
			return err
		}
		return mq.Errorf(mq.PreconditionFailed, "nothing was changed, because %s. Change that first, or undo with --to QUEUE or --force", problem)
	})
}

// noteLackOfRoom says why an undo may be slow. It needs no room for all its messages, because it erases each that has arrived.
func (s *Service) noteLackOfRoom(plan *Plan) {
	for _, t := range plan.Transfers {
		if problem := s.findRoomProblem(cmp.Or(t.into.Group, t.Group), plan.size()); problem != "" && !t.IsStream() {
			plan.Notes = append(plan.Notes, problem+", so the undo waits whenever the space of the returned messages has yet to be freed")
			return
		}
	}
}

// noteExceededLimits says what a forced undo costs.
func (s *Service) noteExceededLimits(ctx context.Context, plan *Plan) error {
	if problem := s.findQuotaProblem(plan.Entry.VHost, plan.size()); problem != "" {
		plan.Notes = append(plan.Notes, problem+", so its publishers will wait until there is room")
	}

	arriving := plan.sumByDestination()
	for _, t := range plan.Transfers {
		size := arriving[t.To]
		delete(arriving, t.To)
		if size == nil || t.Role != meta.ClientQueue || t.IsStream() {
			continue
		}

		problem, err := s.findLengthProblem(ctx, t.into, *size)
		switch {
		case err != nil:
			return err
		case problem == "":
		case arguments.RulesOf(t.into).Refuse:
			plan.Notes = append(plan.Notes, problem+", so these wait in the trash until it has room")
		default:
			plan.Notes = append(plan.Notes, problem+", and the trash does not keep them")
		}
	}
	return nil
}

func (plan *Plan) size() (sum Size) {
	for _, t := range plan.Transfers {
		sum.add(t.Size)
	}
	return sum
}

// sumByDestination returns the size that arrives in each queue. With --to, several parts have one destination.
func (plan *Plan) sumByDestination() map[string]*Size {
	arriving := map[string]*Size{}
	for _, t := range plan.Transfers {
		arriving[t.To] = cmp.Or(arriving[t.To], &Size{})
		arriving[t.To].add(t.Size)
	}
	return arriving
}

// findTTLProblem says how a TTL would drop the messages of a transfer, or returns "".
func (s *Service) findTTLProblem(ctx context.Context, e *Entry, t *Transfer) (string, error) {
	_, declaresExpiry := t.into.Args.Get("x-expires")
	if ms := arguments.Expires(t.into); e.Kind == ExpiredQueue && t.into.ID == 0 && ms >= 0 && !declaresExpiry {
		return fmt.Sprintf("a policy would let queue '%s' expire again after %v without use", t.To, mq.Duration(ms)), nil
	}

	if e.Kind == FormerTTL { // they have all outlived a TTL, and start again with the present one
		return "", nil
	}

	ttlMs := arguments.MessageTTL(t.into)
	report, err := s.ask(ctx, t.Queue, t.Group, Request{Action: Inspect, Selection: e.selection(), ChecksTTL: true, QueueTTLMs: ttlMs})
	switch {
	case err != nil:
		return "", err
	case report.TTL == TTLPassed:
		return fmt.Sprintf("messages of queue '%s' have outlived their TTL", t.Name), nil
	case report.TTL == TTLShortened:
		return fmt.Sprintf("the message TTL of %v of queue '%s' would drop the messages, which had a longer one or none", mq.Duration(ttlMs), t.To), nil
	}
	return "", nil
}
