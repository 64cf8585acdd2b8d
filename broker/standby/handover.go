package standby

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// An operator starts a handover on the primary, so the feed's account alone cannot take a primary over.
//
//  1. The primary offers it in the feed, and a standby that has caught up accepts. The primary checks that it can serve.
//  2. The primary closes its clients (stopping), counts its transient messages, and suspends its groups (stopped).
//  3. The standby commits a round of the stopped primary, and reports that.
//  4. The primary becomes a standby. Until then it can cancel, because the other cluster waits for this step.
//  5. The standby sees that in the feed, and is promoted.

const (
	// handoverStepTimeout is how long the primary waits in each of the first three steps.
	handoverStepTimeout = 30 * time.Second
	// drainTimeout is how long the nodes have to close their clients.
	drainTimeout = 10 * time.Second
)

// HandoverOptions are the arguments of Handover.
type HandoverOptions struct {
	URLs    []string // if any, they replace those that the standby gives for itself
	Discard bool     // delete the messages of transient queues
	Force   bool     // do not check that the standby can serve
}

// Handover reverses the roles of this primary and its standby.
func (s *Service) Handover(ctx context.Context, o HandoverOptions) error {
	if err := s.checkURLs(o.URLs, true); err != nil { // serveAccept decides on plain HTTP
		return err
	}
	_, err := s.update(ctx, func(v *meta.View, st *state) error {
		if st.Role != meta.SitePrimary {
			return refuse("this cluster's role is %s: run the handover on the primary", st.Role)
		}
		if st.Test {
			return refuse("this cluster was promoted for a test: end the test with \"standby follow --discard\"")
		}
		if !o.Discard {
			if loss := s.transientLoss(ctx, v); loss != "" {
				return refuse("a handover %s", loss)
			}
		}
		st.Offered, st.OfferedURLs, st.Problem = true, o.URLs, ""
		st.Discard, st.Force = o.Discard, o.Force
		return nil
	})
	if err != nil {
		return err
	}
	v, err := s.awaitView(ctx, func(v *meta.View) bool { return stateOf(v).hasEndedHandover() })
	if err != nil {
		return refuse("the handover has not finished yet: check the status of both clusters")
	}
	st := stateOf(v)
	if st.Role != meta.SiteStandby {
		return refuse("%s; this cluster's role is %s", cmp.Or(st.Problem, "the handover failed"), st.Role)
	}
	ctx, cancel := context.WithTimeout(ctx, handoverStepTimeout)
	defer cancel()
	if _, err := s.awaitView(ctx, func(v *meta.View) bool { return stateOf(v).Successor == "" }); err != nil {
		return refuse("this cluster is now the standby, but has not seen the other one serve yet: check that cluster's status")
	}
	return nil
}

func (st state) hasEndedHandover() bool {
	if st.Role == meta.SitePrimary {
		return !st.Offered
	}
	return st.Role == meta.SiteStandby || st.Role == meta.SiteSuperseded
}

func (st *state) cancelHandover(reason string) {
	switch {
	case st.Role == meta.SiteStopping && st.MustCount:
		// A promotion would delete the transient queues. None is needed, because no node suspends a group
		// before MustCount is cleared, which takes the revision that this change takes.
		st.Role = meta.SitePrimary
	case st.Role != meta.SitePrimary:
		st.Role, st.Activate = meta.SitePromoting, queue.MirrorResume
	}
	st.MustCount = false
	st.Offered, st.OfferedURLs, st.Successor = false, nil, ""
	st.Problem = "the handover was cancelled, because " + reason
}

func (s *Service) expireHandover(ctx context.Context, st state) error {
	if err := sleep(ctx, handoverStepTimeout); err != nil {
		return err
	}
	if st.Offered {
		st.cancelHandover("no standby has caught up and accepted it" + standbyProblems(s.Meta.View(), s.NowMs()))
	} else {
		st.cancelHandover("the standby did not finish its last round")
	}
	return s.commit(ctx, &st, 0)
}

func standbyProblems(v *meta.View, nowMs int64) (text string) {
	for _, standby := range StatusOf(v, nowMs).Standbys {
		if standby.Problem != "" {
			text += fmt.Sprintf(" (%s: %s)", standby.ID, standby.Problem)
		}
	}
	return text
}

func (s *Service) serveAccept(ctx context.Context, q *request, v *meta.View) error {
	st := stateOf(v)
	if !st.Offered || q.History != historyOf(v) {
		return refuse("no handover is offered")
	}
	if len(st.OfferedURLs) == 0 {
		st.OfferedURLs = q.URLs
	}
	successor, err := s.reachSuccessor(ctx, st.OfferedURLs, q)
	obstacle := s.obstacleOf(ctx, v, &successor)
	switch {
	case err != nil:
		st.cancelHandover(fmt.Sprintf("this cluster could not follow the standby afterwards (%s); give the standby's URLs as arguments", plainText(textOf(err))))
	case successor.Cluster != q.Cluster:
		return refuse("the handover is meant for another cluster")
	case successor.Level > v.Level():
		st.cancelHandover("the standby has a higher feature level; upgrade this cluster first")
	case obstacle != "" && !st.Force:
		st.cancelHandover(fmt.Sprintf("the standby could not serve (%s): repair that, or add --force", obstacle))
	default:
		st.Drained = false
		st.MustCount = !st.Discard
		st.Role, st.Offered, st.Successor = meta.SiteStopping, false, q.Cluster
	}
	return s.commit(ctx, &st, 0)
}

// reachSuccessor allows plain HTTP only if the standby already follows that way.
func (s *Service) reachSuccessor(ctx context.Context, urls []string, q *request) (peerSite, error) {
	if err := s.checkURLs(urls, q.AllowHTTP); err != nil {
		return peerSite{}, err
	}
	if len(urls) == 0 {
		return peerSite{}, errNoURL
	}
	hello := request{Op: opHello, History: q.History, Pairing: q.Pairing, Describe: withoutCredentials(urls[0])}
	_, successor, err := s.callAny(ctx, urls, hello, helloTimeout)
	return successor, err
}

func (s *Service) stopServing(ctx context.Context, st state) error {
	if !st.Drained {
		s.Log.Info("closing the clients for a handover to the standby")
		s.drainNodes(ctx)
	}
	if st.MustCount {
		return s.countTransient(ctx, st)
	}
	if err := s.suspendGroups(ctx, st); err != nil {
		st.cancelHandover("a Raft group of this cluster is unavailable")
	} else {
		st.Role = meta.SiteStopped
	}
	return s.commit(ctx, &st, 0)
}

// countTransient cancels a handover if messages have reached transient queues since the operator's command.
func (s *Service) countTransient(ctx context.Context, st state) error {
	v, err := s.currentView(ctx)
	if err != nil {
		return err
	}
	loss := s.transientLoss(ctx, v)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case loss != "":
		st.cancelHandover("it " + loss)
	default:
		st.MustCount, st.Drained = false, true
	}
	return s.commit(ctx, &st, 0)
}

// drainNodes waits for the acknowledgements that clients have sent. What a node has not committed in time is
// never confirmed, as if that node had crashed.
func (s *Service) drainNodes(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	_ = inParallel(ctx, append(s.Peers.Peers(), s.Peers.Self()), func(ctx context.Context, node mq.NodeID) error {
		if _, err := drainCall.Send(ctx, s.Peers.ToNode(node), struct{}{}); err != nil {
			s.Log.Warn("a node has not closed its clients in time; their last acknowledgements may be lost", "peer", node, "err", err)
		}
		return nil
	})
}

func (s *Service) suspendGroups(ctx context.Context, st state) error {
	v := s.Meta.View()
	if v.Site().Revision != st.Revision {
		return errConflict
	}
	return s.stepAll(ctx, groupsOf(v), queue.MirrorStep{Action: queue.MirrorSuspend, Round: st.Revision, Committed: st.Round})
}

// serveComplete makes a stopped primary the standby. Both clusters have the same state, so it copies nothing.
func (s *Service) serveComplete(ctx context.Context, q *request, v *meta.View) error {
	st := stateOf(v)
	if st.Role != meta.SiteStopped || st.Revision != q.Revision || st.Successor != q.Cluster {
		return refuse("the handover has ended")
	}
	st.forgetFormerPrimaries(func(p partner) bool { return p.Cluster == q.Cluster })
	return s.commit(ctx, &state{
		Site:       meta.Site{Role: meta.SiteStandby, Revision: st.Revision, Round: st.Revision},
		History:    historyOf(v),
		Recoveries: v.RecoveryCount(),
		Handovers:  st.Handovers + 1,
		URLs:       st.OfferedURLs,
		SinceMs:    s.NowMs(),
		PointMs:    s.NowMs(),
		Successor:  st.Successor,
		Supersedes: st.Supersedes,
		Watched:    st.Watched,
		Pairing:    q.Pairing,

		FinalRevision: st.Revision,
	}, 0)
}

// takeOver promotes a standby whose primary has completed a handover. The history continues.
func (f *follower) takeOver(ctx context.Context, primary *peerSite) error {
	if primary.FinalRevision != f.st.FinalRevision {
		return errLastRoundLost
	}
	next, v := f.st, f.Meta.View()
	former := primaryOf(v, f.st)
	former.Cluster = primary.Cluster
	next.watch(former)

	// The new standby may stop before its first report.
	r := record{report: report{URLs: allWithoutCredentials(former.URLs)}, Cluster: former.Cluster, Pairing: former.Pairing}
	if err := f.store(ctx, v, standbyPrefix, r); err != nil {
		return err
	}

	next.Role, next.Activate = meta.SitePromoting, queue.MirrorResume
	next.Handovers++
	next.URLs, next.Problem = nil, ""
	if err := f.commit(ctx, &next, 0); err != nil {
		return err
	}
	<-ctx.Done() // the new role ends this task
	return ctx.Err()
}
