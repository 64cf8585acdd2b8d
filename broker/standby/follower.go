package standby

import (
	"context"
	"errors"
	"slices"
	"time"

	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

const (
	roundInterval = 500 * time.Millisecond
	// handoverInterval replaces roundInterval while clients wait for a handover.
	handoverInterval = 50 * time.Millisecond
	// imageBytesPerSecond limits the traffic of images, and expandedBytesPerSecond the CPU time that decodes them.
	imageBytesPerSecond    = 4 << 20
	expandedBytesPerSecond = 16 << 20
	// caughtUp is the longest round after which a standby accepts a handover.
	caughtUp = 10 * time.Second
	// reportInterval is how often a lasting problem is logged.
	reportInterval = time.Minute
)

// follower pulls rounds while this node leads the metadata of a standby.
type follower struct {
	*Service
	st       state        // as this follower has written it; its Revision numbers the next round
	url      string       // the one in use; empty after a failure
	prepared []mq.GroupID // the groups that are passive, and know of the last committed round

	// The last committed cut. Without it, a round compares all definitions and queues, but still copies only
	// the messages that are missing.
	index   uint64
	cursors map[mq.GroupID]Cursor
}

func (s *Service) follow(ctx context.Context, st state) error {
	f := &follower{Service: s, st: st}
	var reportedAt time.Time
	if err := f.claim(ctx, st.Problem); err != nil {
		return err
	}
	for {
		began := time.Now()
		failure := f.pullRounds(ctx)
		problem := plainText(textOf(failure))
		if ctx.Err() == nil && time.Since(reportedAt) >= reportInterval {
			reportedAt = time.Now()
			s.Log.Warn("a round of the standby failed; retrying", "err", problem)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err := f.claim(ctx, problem); err != nil {
			return err
		}
		if err := sleep(ctx, delayAfter(failure)-time.Since(began)); err != nil {
			return err
		}
	}
}

// claim writes a new revision, which ends the round of any other follower and the failed round of this one.
func (f *follower) claim(ctx context.Context, problem string) (err error) {
	previous := f.st
	f.url = ""
	f.st, err = f.update(ctx, func(v *meta.View, st *state) error {
		if !hasSameTask(previous, *st) {
			return errConflict
		}
		if st.Revision != previous.Revision { // this follower does not know what is committed
			f.prepared, f.index, f.cursors = nil, 0, nil
		}
		st.LagBytes, st.Problem = StatusOf(v, 0).LagBytes, problem
		st.HeldBytes = previous.HeldBytes
		return nil
	})
	return err
}

// pullRounds runs until a round fails.
func (f *follower) pullRounds(ctx context.Context) (err error) {
	if err := f.prepareGroups(ctx); err != nil {
		return err
	}
	if historyOf(f.Meta.View()) != f.st.History {
		return refuse("a disaster recovery may have taken this standby back in time: follow the primary again with --discard")
	}
	err = f.connect(ctx)
	for err == nil {
		f.preferGivenURL()
		began := time.Now()
		var interval time.Duration
		interval, err = f.advance(ctx)
		if err == nil {
			err = sleep(ctx, interval-time.Since(began))
		}
	}
	return err
}

// advance pulls one round, takes the next step of a handover, and returns the time until the next round.
func (f *follower) advance(ctx context.Context) (time.Duration, error) {
	began, pointMs := time.Now(), f.NowMs()
	answer, definitions, err := f.call(ctx, f.url, request{Op: opCut, Index: f.index, Position: f.heldPosition(), Cursors: f.cursors})
	if err != nil {
		return 0, err
	}
	primary, v := answer.Site, f.Meta.View()
	isSuccessor := primary.Successor == v.ClusterID() && primary.History == historyOf(v)
	if isSuccessor && primary.Role == meta.SiteStandby && primary.Handovers == f.st.Handovers+1 {
		return 0, f.takeOver(ctx, &primary)
	}
	if f.st.Successor == primary.Cluster && primary.Role != meta.SitePrimary && f.NowMs()-f.st.SinceMs < caughtUp.Milliseconds() && answer.Cut == nil {
		return handoverInterval, nil // this cluster's successor is being promoted
	}
	if err := primary.checkFollower(historyOf(v), v.Level()); err != nil {
		return 0, err
	}
	if err := f.inheritOrigin(ctx, &primary); err != nil {
		return 0, err
	}
	if answer.Cut == nil {
		return 0, errNoFeed
	}
	isFirst := f.cursors == nil
	spacing := time.Since(began) + min(answer.Cut.Spacing, pauseSpacingMax)
	r := &round{follower: f, number: f.st.Revision, cut: answer.Cut, pointMs: pointMs, primary: &primary}
	if err := r.run(ctx, definitions); err != nil {
		return 0, err
	}
	switch {
	case isSuccessor && primary.Role == meta.SiteStopped:
		_, _, err = f.call(ctx, f.url, request{Op: opComplete, Revision: primary.Revision})
	case primary.Offered && time.Since(began) < caughtUp:
		_, _, err = f.call(ctx, f.url, request{Op: opAccept, URLs: f.OwnURLs(ctx, f.url), AllowHTTP: f.CheckURL(f.url, false) != nil})
	case !isSuccessor && !isFirst:
		return max(roundInterval, spacing, r.imageSpacing()), nil
	}
	return handoverInterval, err
}

// prepareGroups makes all groups passive, and tells them which round is committed.
func (f *follower) prepareGroups(ctx context.Context) error {
	v := f.Meta.View()
	if v.Site().Revision != f.st.Revision {
		return errConflict // v may have groups that were added after a promotion, and would not refuse the step
	}
	step := queue.MirrorStep{Action: queue.MirrorSuspend, Round: f.st.Revision, Committed: f.st.Round}
	if f.st.MustClear {
		step.Action, f.prepared = queue.MirrorClear, nil
	}
	groups := slices.DeleteFunc(groupsOf(v), func(g mq.GroupID) bool { return slices.Contains(f.prepared, g) })
	if err := f.stepAll(ctx, groups, step); err != nil {
		return err
	}
	f.prepared = groupsOf(v)
	if !f.st.MustClear {
		return nil
	}
	f.st.MustClear = false
	return f.commit(ctx, &f.st, 0)
}

// addGroups waits until this cluster has the primary's groups.
func (f *follower) addGroups(ctx context.Context, wanted []mq.GroupID) error {
	hasAll := func(v *meta.View) bool {
		return !slices.ContainsFunc(wanted, func(g mq.GroupID) bool { return v.Group(g) == nil })
	}
	if hasAll(f.Meta.View()) {
		return nil
	}
	if _, err := f.Meta.Propose(ctx, meta.WantGroups(wanted)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, stepTimeout, errors.New("this cluster has not added the primary's Raft groups yet"))
	defer cancel()
	_, err := f.awaitView(ctx, hasAll)
	return err
}

func (f *follower) inheritOrigin(ctx context.Context, primary *peerSite) error {
	v := f.Meta.View()
	if v.OriginID() == primary.Origin && f.Name() == primary.Name {
		return nil
	}
	_, err := f.Meta.Propose(ctx, meta.InheritOrigin(primary.Origin, primary.Name)...)
	return err
}
