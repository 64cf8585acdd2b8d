package management

import (
	"cmp"
	"context"
	"sort"
	"time"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/backup"
	"warren/management/command"
	"warren/mq"
)

// limitCountTimeout keeps a node that does not respond from delaying each piece of a restore for long.
const limitCountTimeout = 2 * time.Second

// restoreMessages restores a piece into a queue, and counts what the queue's length limit removes meanwhile.
func (s *Server) restoreMessages(ctx context.Context, p *backup.ParsedPiece, target *meta.Queue, source uint64, checksLimit bool) (r api.Restored, err error) {
	if !arguments.RulesOf(target).DropsHead() {
		r.Entered, err = s.source.Backups.RestoreMessages(ctx, target, source, p.Messages)
		return r, err
	}

	if checksLimit {
		r.OverLimit, err = s.cutToLimit(ctx, p, target, source)
	}
	if err != nil || len(p.Messages) == 0 {
		return r, err
	}

	before, isCounted := s.countOverLength(ctx, target.ID)
	r.Entered, err = s.source.Backups.RestoreMessages(ctx, target, source, p.Messages)
	if err != nil || r.Entered == 0 {
		return r, err
	}

	var after int64
	if isCounted {
		after, isCounted = s.countOverLength(ctx, target.ID)
	}
	isKept, _ := command.PredictDeadLetters(s.source.Metadata.View(), target)
	switch {
	case !isCounted, after < before: // a new leader counts from 0
		r.Uncounted = true
	case isKept:
		r.DeadLettered = uint64(after - before)
	default:
		r.Dropped = uint64(after - before)
	}
	return r, nil
}

// cutToLimit removes the last messages of a piece until a queue's length limit would drop none, and says why it has.
func (s *Server) cutToLimit(ctx context.Context, p *backup.ParsedPiece, target *meta.Queue, source uint64) (problem string, err error) {
	problem, err = s.source.Backups.FindRestoreProblem(ctx, target, source, p.Messages)
	if problem == "" || err != nil {
		return "", err
	}

	fitting := sort.Search(len(p.Messages), func(last int) bool {
		found, searchErr := s.source.Backups.FindRestoreProblem(ctx, target, source, p.Messages[:last+1])
		err = cmp.Or(err, searchErr)
		return found != "" || err != nil
	})
	p.Messages = p.Messages[:fitting]
	return problem, err
}

// countOverLength returns how many messages a queue's length limit has removed, or is about to.
func (s *Server) countOverLength(ctx context.Context, id mq.QueueID) (n int64, isCounted bool) {
	v := s.source.Metadata.View()
	q := v.QueueByID(id)
	if q == nil {
		return 0, false
	}

	ctx, cancel := context.WithTimeout(ctx, limitCountTimeout)
	defer cancel()
	f, isCounted := s.source.Commands.Explainer.Forecast(ctx, v, []*meta.Queue{q})[id]
	return f.Cut + f.Removed, isCounted
}
