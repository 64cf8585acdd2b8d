package trash

import (
	"context"
	"slices"
	"time"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

const (
	getAction = "queue.get"
	// getAuditInterval is the time within which a user's gets from one queue share an audit. A program that consumes
	// over HTTP would otherwise push all other changes out of the history.
	getAuditInterval = 10 * time.Minute
)

// KeepFetched removes messages that an operator holds to the trash, and audits that. The caller then settles them with
// the verdict as usual. That is all that happens if they become dead letters, if the queue keeps them for a replay,
// or if they are not to be kept. The result names their entry, if they have one.
func (s *Service) KeepFetched(ctx context.Context, q *meta.Queue, held []mq.Held, verdict mq.Verdict) (entries []string, _ error) {
	if !verdict.Removes() || !q.IsKeptOnDeletion() || len(held) == 0 {
		return nil, nil
	}

	author, _ := mq.AuthorOf(ctx)
	taking := Taking{Author: author.User, Reason: mq.Acknowledged}
	if verdict == mq.Discard {
		taking.Reason = mq.Discarded
	}
	for _, h := range held {
		if h.Queue == q.ID { // the queue may have been declared again during the request
			taking.Seqs = append(taking.Seqs, h.Seq)
		}
	}

	areDeadLetters := verdict == mq.Discard && arguments.RulesOf(q).DeadLetter
	areReplayable := verdict == mq.Ack && arguments.KeepAcksMs(q) > 0
	isKept := s.o.Meta.View().KeepsGivenUp() && !mq.DisposalOf(ctx).Permanent && !areDeadLetters && !areReplayable
	if isKept && len(taking.Seqs) > 0 {
		if _, err := s.ask(ctx, q.ID, q.Group, Request{Action: Take, Taking: taking}); err != nil {
			return nil, err
		}
		entries = []string{queue.RecurringTrashing(q.ID, queue.ByGet, author.User, "").Entry.String()}
	}

	s.auditGet(ctx, q, author.User)
	return entries, nil
}

func (s *Service) auditGet(ctx context.Context, q *meta.Queue, user string) {
	sinceMs := s.o.NowMs() - getAuditInterval.Milliseconds()
	isAudited := slices.ContainsFunc(s.o.Meta.View().Audits(), func(a meta.Audit) bool {
		return a.Action == getAction && a.VHost == q.VHost && a.Name == q.Name && a.User == user && a.TimeMs > sinceMs
	})

	if !isAudited {
		s.o.Operator.Audit(ctx, meta.Audit{Action: getAction, VHost: q.VHost, Name: q.Name})
	}
}
