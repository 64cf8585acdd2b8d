package management

import (
	"context"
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
func (s *Server) restoreMessages(ctx context.Context, p *backup.ParsedPiece, target *meta.Queue, source uint64) (r api.Restored, err error) {
	before, isCounted := s.countOverLength(ctx, target.ID)
	r.Entered, err = s.source.Backups.RestoreMessages(ctx, target, source, p.Messages)
	if err != nil || r.Entered == 0 || !isCounted {
		return r, err
	}

	after, _ := s.countOverLength(ctx, target.ID)
	removed := uint64(max(0, after-before)) // a new leader counts from 0
	if isKept, _ := command.PredictDeadLetters(s.source.Metadata.View(), target); isKept {
		r.DeadLettered = removed
	} else {
		r.Dropped = removed
	}
	return r, nil
}

// countOverLength returns how many messages a queue's length limit has removed, or is about to. isCounted is false if
// the queue has no limit that removes messages, or its leader does not respond.
func (s *Server) countOverLength(ctx context.Context, id mq.QueueID) (n int64, isCounted bool) {
	v := s.source.Metadata.View()
	q := v.QueueByID(id)
	mayHaveOlderLeader := v.Level() < meta.LevelQuotas // it would not count
	if q == nil || mayHaveOlderLeader || !arguments.RulesOf(q).DropsHead() {
		return 0, false
	}

	ctx, cancel := context.WithTimeout(ctx, limitCountTimeout)
	defer cancel()
	f, isCounted := s.source.Commands.Explainer.Forecast(ctx, v, []*meta.Queue{q})[id]
	return f.Cut + f.Removed, isCounted
}
