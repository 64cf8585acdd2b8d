package standby

import (
	"cmp"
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

// PromoteOptions are the arguments of Promote.
type PromoteOptions struct {
	Force bool
	Test  bool // leave the primary alone, and run no links
}

// IsTest reports whether the cluster was promoted for a test.
func IsTest(v *meta.View) bool { return v.Site().Revision > 0 && stateOf(v).Test }

// Promote makes this cluster a primary, and returns its last status before that. During a handover, it cancels
// the handover. After a promotion for a test, it makes that promotion real.
func (s *Service) Promote(ctx context.Context, o PromoteOptions) (Status, error) {
	v, err := s.currentView(ctx)
	if err != nil {
		return Status{}, err
	}
	checked, status := stateOf(v), StatusOf(v, s.NowMs())
	if o.Test {
		err = checkTest(checked, o.Force)
	} else {
		err = s.checkPromotion(ctx, v, o.Force)
	}
	if err != nil {
		return status, err
	}
	_, err = s.update(ctx, func(v *meta.View, st *state) error {
		switch {
		case checked.Test && st.Revision == checked.Revision:
			st.endTest()
		case st.Test && !o.Test, o.Test && st.Role != meta.SiteStandby:
			return refuse("another command has just changed this cluster: check its status, and try again")
		case st.Role == meta.SitePromoting || st.Role == meta.SitePrimary:
			return errUnchanged
		case v.Mismatch() != "":
			return refuse("%s", v.MismatchError().Text)
		case !hasSameTask(checked, *st):
			return refuse("the cluster's role has just changed to %s: check its status, and try again", st.Role)
		case st.IncompleteSinceMs != 0 && st.Role == meta.SiteStandby && !o.Force: // since the check
			return st.refuseIncomplete()
		case st.Role == meta.SiteStopping || st.Role == meta.SiteStopped:
			st.cancelHandover("an operator has cancelled it")
		default:
			status = StatusOf(v, s.NowMs())
			st.Test = o.Test
			st.planFork(s.NowMs())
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

func checkTest(st state, force bool) error {
	switch {
	case st.Role != meta.SiteStandby:
		return refuse("only a standby can be promoted for a test, and this cluster's role is %s", st.Role)
	case st.Round == 0 && !force:
		return refuse("%s: wait for it, or add --force to test with the messages that have arrived", st.incompleteCopy())
	}
	return nil
}

func (s *Service) checkPromotion(ctx context.Context, v *meta.View, force bool) error {
	st := stateOf(v)
	switch {
	case st.Test && st.Role != meta.SitePrimary:
		return refuse("a promotion for a test is under way: try again when it has ended")
	case st.Role == meta.SitePrimary && !st.Test:
		return refuse("this cluster is already a primary")
	case force:
		return nil
	case st.Role == meta.SiteSuperseded:
		return refuse("this cluster's standby was promoted, so there would be two primaries: follow that cluster, or add --force if it is lost for good; nothing stops it if it returns")
	case st.IncompleteSinceMs != 0 && st.Role == meta.SiteStandby:
		return st.refuseIncomplete()
	case st.Spared != nil:
		return s.checkPrimaryIsLost(ctx, st, *st.Spared)
	case st.Role == meta.SiteStandby:
		return s.checkPrimaryIsLost(ctx, st, primaryOf(v, st))
	}
	return nil
}

func (s *Service) checkPrimaryIsLost(ctx context.Context, st state, primary partner) error {
	lag := milliseconds(max(0, s.NowMs()-cmp.Or(st.PointMs, st.IncompleteSinceMs, st.SinceMs))).Round(100 * time.Millisecond)
	url, other, err := s.reach(ctx, primary, request{Op: opHello}, answerTimeout)
	answers := err == nil && other.Role != meta.SiteSuperseded
	switch {
	case answers && (other.Unpaired || !derivesFrom(other.History, primary.History)):
		return refuse("the cluster at %s is no longer the primary of this one, so a promotion would not stop it: keep clients away from it, and add --force", withoutCredentials(url))
	case answers && st.Test:
		return refuse("the primary still answers at %s: end the test with \"standby follow --discard\", or add --force, which stops the primary", withoutCredentials(url))
	case answers && isDiverged(st.Problem):
		return refuse("the primary still answers at %s, but lacks data that this standby has: add --force, which stops it", withoutCredentials(url))
	case err == nil && st.Round == 0:
		return refuse("%s, and the primary still answers: wait for the copy; --force would stop the primary, and serve only the messages that have arrived", st.incompleteCopy())
	case errors.Is(err, ErrRefused):
		return refuse("the primary may still be serving (%v), and the lag is %v: stop it, or add --force", err, lag)
	case answers:
		return refuse("the primary still answers at %s, and the lag is %v: run \"standby handover\" there to lose nothing, add --test to leave it alone, or add --force, which stops it", withoutCredentials(url), lag)
	case st.Round == 0:
		return refuse("%s: if the primary is lost, add --force to keep the messages that have arrived", st.incompleteCopy())
	}
	return nil
}

// beginPromotion starts a new history, because the former primary may have assigned later seqs.
func (st *state) beginPromotion(v *meta.View) {
	st.Activate = queue.MirrorPromote
	if st.Role == meta.SiteStandby {
		st.leavePrimary(primaryOf(v, *st))
		if st.Round == 0 {
			st.Activate = queue.MirrorSalvage
		}
	}
	st.Role, st.URLs = meta.SitePromoting, nil
	st.Successor, st.Problem = "", ""
	st.History, st.Recoveries = fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64()), v.RecoveryCount()
}

func (st *state) leavePrimary(p partner) {
	switch {
	case len(p.URLs) == 0: // the pairing has ended
	case st.Test:
		st.Spared = &p
	default:
		st.Supersedes = append(st.Supersedes, p)
	}
}

func (st *state) endTest() {
	if st.Spared != nil {
		st.Supersedes = append(st.Supersedes, *st.Spared)
	}
	st.Test, st.Spared = false, nil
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
	return s.commitAfterGroups(ctx, &st, 0)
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
