package standby

import (
	"cmp"
	"context"
	"slices"

	"warren/broker/admin/backup"
	"warren/fsm/fork"
	"warren/fsm/meta"
)

// History returns the name that a cluster shares with its standbys until one of them is promoted.
func History(v *meta.View) string { return historyOf(v) }

// pendingFork is a promotion that has not been recorded yet.
type pendingFork struct {
	History    string // of the former primary
	PromotedMs int64
}

// planFork makes the promotion of a standby record its fork. It must precede beginPromotion.
func (st *state) planFork(nowMs int64) {
	if st.Role == meta.SiteStandby && !st.MustClear {
		st.Fork = &pendingFork{st.History, nowMs}
	}
}

// saveFork is the first step of a promotion. The groups have committed their last round and are still passive when
// it reads them, so every attempt writes the same record, however late it is.
func (s *Service) saveFork(ctx context.Context, st state) error {
	v := s.Meta.View() // suspendGroups checks its revision
	if err := s.suspendGroups(ctx, st); err != nil {
		return err
	}
	f := fork.Fork{History: st.Fork.History, PointMs: st.PointMs, PromotedMs: st.Fork.PromotedMs, Names: fork.NamesOf(v)}
	groups := groupsOf(v)
	if st.Round == 0 {
		groups = nil // an incomplete copy can lack messages below a queue's end, if the queue has left its group and returned
	}
	for _, g := range groups {
		ends, err := backup.Ends(ctx, s.Peers, g, st.Fence)
		if err != nil {
			return err
		}
		for _, e := range ends {
			q := v.QueueByID(e.Queue)
			isLeftover := q != nil && q.Group != g
			if e.Last > 0 && !isLeftover {
				f.Ends = append(f.Ends, e)
			}
		}
	}
	slices.SortStableFunc(f.Ends, func(a, b fork.End) int { return cmp.Compare(a.Queue, b.Queue) })
	for _, op := range v.SaveFork(f.Encode()) {
		if _, err := s.Meta.Propose(ctx, op); err != nil { // if it is refused, so is the commit
			return err
		}
	}
	st.Fork = nil
	return s.commit(ctx, &st, 0)
}
