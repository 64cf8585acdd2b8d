package standby

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"warren/fsm/meta"
)

// formerPrimary is a cluster that has not learned of its standby's promotion.
type formerPrimary struct {
	History string
	URLs    []string
}

// derivesFrom reports whether a history is an earlier one, or came from it by disaster recoveries.
func derivesFrom(history, earlier string) bool { return strings.HasPrefix(history+"+", earlier+"+") }

// forgetFormerPrimary stops the calls to the cluster that has a history.
func (st *state) forgetFormerPrimary(history string) {
	st.Supersedes = slices.DeleteFunc(st.Supersedes, func(p formerPrimary) bool { return derivesFrom(history, p.History) })
}

// supersedeFormerPrimaries calls each former primary until it returns, while this node leads the metadata.
func (s *Service) supersedeFormerPrimaries(ctx context.Context) {
	for ctx.Err() == nil {
		v, err := s.awaitView(ctx, func(v *meta.View) bool { return v.Site().Revision > 0 && len(stateOf(v).Supersedes) > 0 })
		if err == nil && s.Meta.Leads() {
			err = inParallel(ctx, stateOf(v).Supersedes, func(_ context.Context, p formerPrimary) error { return s.supersede(ctx, p) })
		}
		_ = sleep(ctx, delayAfter(err))
	}
}

func (s *Service) supersede(ctx context.Context, p formerPrimary) error {
	url, _, err := s.callAny(ctx, p.URLs, request{Op: opSupersede, History: p.History}, answerTimeout)
	if errors.Is(err, ErrRefused) {
		s.reportRefusal(ctx, err)
	}
	if err != nil {
		return err
	}
	_, err = s.update(ctx, func(_ *meta.View, st *state) error {
		if st.Role == meta.SitePromoting { // a promotion needs its revision until it ends
			return errUnchanged
		}
		st.forgetFormerPrimary(p.History)
		st.Problem = ""
		return nil
	})
	if err == nil {
		s.Log.Info("the former primary has learned of the promotion", "url", withoutCredentials(url))
	}
	return err
}

func (s *Service) reportRefusal(ctx context.Context, refusal error) {
	problem := fmt.Sprintf("the former primary may be serving clients, and cannot be told of the promotion: stop it, or make it follow this cluster (%v)", refusal)
	s.Log.Error("there may be two primaries", "err", problem)
	_, _ = s.update(ctx, func(_ *meta.View, st *state) error { // the next refusal repeats it
		if st.Role != meta.SitePrimary || st.Offered || st.Problem == problem {
			return errUnchanged
		}
		st.Problem = problem
		return nil
	})
}

// serveSupersede stops a cluster that has the sender's former history. Its data stay as they are.
func (s *Service) serveSupersede(ctx context.Context, q *request, v *meta.View) error {
	if q.Cluster == v.ClusterID() {
		return refuse("the URL leads to the promoted cluster itself")
	}
	_, err := s.update(ctx, func(v *meta.View, st *state) error {
		switch {
		case !derivesFrom(historyOf(v), q.History), st.Role == meta.SiteSuperseded:
			return errUnchanged
		case st.Role == meta.SiteStandby:
			return refuse("this cluster is a standby, and may still be promoted")
		}
		st.Role, st.MustSuspend = meta.SiteSuperseded, true
		st.PointMs = 0 // it is that of an earlier promotion
		st.Offered, st.OfferedURLs, st.Successor = false, nil, ""
		return nil
	})
	if errors.Is(err, errUnchanged) {
		return nil
	}
	return err
}

// suspendSuperseded keeps the messages of a superseded cluster from expiring, until an operator has seen them.
func (s *Service) suspendSuperseded(ctx context.Context, st state) error {
	s.Log.Error("this cluster has stopped serving, because its standby was promoted; make it the new standby with \"warren ctl standby follow\"")
	if err := s.suspendGroups(ctx, st); err != nil {
		return err
	}
	st.MustSuspend = false
	return s.commit(ctx, &st, 0)
}
