package standby

import (
	"context"
	"errors"
	"slices"
	"strings"

	"warren/fsm/meta"
)

// derivesFrom reports whether a history is an earlier one, or came from it by disaster recoveries.
func derivesFrom(history, earlier string) bool { return strings.HasPrefix(history+"+", earlier+"+") }

// withdrawPromotion keeps a promoted cluster from stopping the former primary that has one of the URLs, or else
// the latest one. It returns errUnchanged if it would stop none.
func (s *Service) withdrawPromotion(ctx context.Context, urls []string) error {
	named := allWithoutCredentials(urls)
	isNamed := func(url string) bool { return slices.Contains(named, withoutCredentials(url)) }
	_, err := s.update(ctx, func(v *meta.View, st *state) error {
		if st.Role != meta.SitePrimary || st.Test || len(st.Supersedes) == 0 {
			return errUnchanged
		}
		i := slices.IndexFunc(st.Supersedes, func(p partner) bool { return slices.ContainsFunc(p.URLs, isNamed) })
		if i < 0 {
			i = len(st.Supersedes) - 1
		}
		st.onlyWatch(st.Supersedes[i])
		return nil
	})
	return err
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
