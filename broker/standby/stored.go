package standby

import (
	"context"

	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// commitAfterGroups is like commit, for a change that relies on the groups' steps so far. It first lets those reach
// all responsive replicas, and records the dependency, so that restored disks cannot mix two rounds unnoticed.
func (s *Service) commitAfterGroups(ctx context.Context, st *state, primaryIndex uint64) error {
	v := s.Meta.View()
	isEmptyRound := st.Role == meta.SiteStandby && st.Round == v.Site().Round
	if isEmptyRound {
		return s.commit(ctx, st, primaryIndex)
	}
	storedCtx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	needs, err := s.Peers.AwaitStored(storedCtx, groupsOf(v))
	if err != nil {
		return err
	}
	return s.commit(ctx, st, primaryIndex, v.RecordNeeds(needs)...)
}

// RepeatPromotion activates a group whose disks were restored from before the promotion of the primary that v shows.
// The group ignores the step if the role has changed since. It uses no Options but Peers.
func (s *Service) RepeatPromotion(ctx context.Context, v *meta.View, g mq.GroupID) error {
	site := v.Site()
	step := queue.MirrorStep{Action: queue.MirrorPromote, Round: site.Revision, Committed: site.Round, Fence: site.Fence}
	_, err := s.step(ctx, g, withForkedStreams(step, v, g), false)
	return err
}
