package standby

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

const (
	// answerTimeout is how long a promotion waits for the primary's answer.
	answerTimeout = 2 * time.Second
	// registerTimeout is how long a promotion waits for the nodes' new incarnations.
	registerTimeout = time.Second
)

// Promote makes this cluster a primary, and returns its last status before that. During a handover, it cancels
// the handover.
func (s *Service) Promote(ctx context.Context, force bool) (Status, error) {
	v, err := s.currentView(ctx)
	if err != nil {
		return Status{}, err
	}
	checked, status := stateOf(v), StatusOf(v, s.NowMs())
	if err := s.checkPromotion(ctx, checked, status, force); err != nil {
		return status, err
	}
	_, err = s.update(ctx, func(v *meta.View, st *state) error {
		switch {
		case st.Role == meta.SitePromoting || st.Role == meta.SitePrimary:
			return errUnchanged
		case !hasSameTask(checked, *st):
			return refuse("the cluster's role has just changed to %s: check its status, and try again", st.Role)
		case st.Role == meta.SiteStopping || st.Role == meta.SiteStopped:
			st.cancelHandover("an operator has cancelled it")
		default:
			status = StatusOf(v, s.NowMs())
			st.beginPromotion(v)
		}
		return nil
	})
	if err != nil && !errors.Is(err, errUnchanged) {
		return status, err
	}
	if _, err := s.awaitView(ctx, func(v *meta.View) bool { return v.Site().Role != meta.SitePromoting }); err != nil {
		return status, refuse("the promotion has begun, and continues as soon as each Raft group has a leader: run doctor")
	}
	return status, nil
}

func (s *Service) checkPromotion(ctx context.Context, st state, status Status, force bool) error {
	switch {
	case st.Role == meta.SitePrimary:
		return refuse("this cluster is already a primary")
	case force:
		return nil
	case st.Role == meta.SiteSuperseded:
		return refuse("this cluster's standby was promoted, so there would be two primaries: follow that cluster, or add --force if it is lost for good; nothing stops it if it returns")
	case st.Role != meta.SiteStandby:
		return nil

	}
	url, other, err := s.callAny(ctx, st.URLs, request{Op: opHello}, answerTimeout)
	lag := status.Lag.Round(100 * time.Millisecond)
	switch {
	case err == nil && st.Round == 0:
		return refuse("the first copy is incomplete, and the primary still answers: wait for the copy; --force would stop the primary, and serve only the messages that have arrived")
	case errors.Is(err, ErrRefused):
		return refuse("the primary may still be serving (%v), and the lag is %v: stop it, or add --force", err, lag)
	case err == nil && other.Role != meta.SiteSuperseded:
		return refuse("the primary still answers at %s, and the lag is %v: run \"standby handover\" there to lose nothing, or add --force, which stops it", withoutCredentials(url), lag)
	case st.Round == 0:
		return refuse("the first copy is incomplete: if the primary is lost, add --force to keep the messages that have arrived")
	}
	return nil
}

// beginPromotion starts a new history, because the former primary may have assigned later seqs.
func (st *state) beginPromotion(v *meta.View) {
	st.Activate = queue.MirrorPromote
	if st.Role == meta.SiteStandby {
		st.Supersedes = append(st.Supersedes, formerPrimary{st.History, st.URLs})
		if st.Round == 0 {
			st.Activate = queue.MirrorSalvage
		}
	}
	st.Role, st.URLs = meta.SitePromoting, nil
	st.Successor, st.Problem = "", ""
	st.History, st.Recoveries = fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64()), v.RecoveryCount()
}

// activateGroups completes a promotion. It keeps the revision until its end, so repeating it changes no group twice.
func (s *Service) activateGroups(ctx context.Context, st state) error {
	v := s.Meta.View()
	if v.Site().Revision != st.Revision {
		return errConflict
	}
	step := queue.MirrorStep{Action: st.Activate, Round: st.Revision, Committed: st.Round, Fence: st.Fence}
	for q := range v.CompactedQueues() {
		step.Unusable = append(step.Unusable, q.ID)
	}
	err := inParallel(ctx, groupsOf(v), func(ctx context.Context, g mq.GroupID) error {
		_, err := s.step(ctx, g, withForkedStreams(step, v, g), false)
		return err
	})
	if err != nil {
		return err
	}
	s.awaitIncarnations(ctx)
	s.Log.Info("this cluster becomes the primary")
	st.Role, st.MustClear = meta.SitePrimary, false
	return s.commit(ctx, &st, 0)
}

// awaitIncarnations gives the running nodes time to register, so that they accept clients once the role changes.
func (s *Service) awaitIncarnations(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	for _, node := range append(s.Peers.Peers(), s.Peers.Self()) {
		_, _ = s.awaitView(ctx, func(v *meta.View) bool {
			_, registered := v.Incarnation(node)
			return registered
		})
	}
}
