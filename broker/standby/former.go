package standby

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"warren/fsm/meta"
	"warren/internal/loglimit"
)

// A promotion stops its former primary once. If that cluster serves again, an operator has restored, rebuilt or
// promoted it, and only an operator knows which cluster should stop. Both clusters then report it.

// watchedMax limits the former primaries that a cluster watches. A further one replaces the oldest.
const watchedMax = 4

// forgetFormerPrimaries ends the calls to some former primaries.
func (st *state) forgetFormerPrimaries(selects func(partner) bool) {
	st.Supersedes = slices.DeleteFunc(st.Supersedes, selects)
	st.Watched = slices.DeleteFunc(st.Watched, selects)
}

// watch makes this cluster report it if p serves clients.
func (st *state) watch(p partner) {
	others := slices.DeleteFunc(slices.Clone(st.Watched), func(other partner) bool { return other.id() == p.id() })
	st.Watched = append(others[max(0, len(others)+1-watchedMax):], p)
}

// onlyWatch replaces the calls to a former primary by those of watch, if there are any.
func (st *state) onlyWatch(p partner) {
	if slices.ContainsFunc(slices.Concat(st.Supersedes, st.Watched), p.isSame) {
		st.forgetFormerPrimaries(p.isSame)
		st.watch(p)
	}
}

// formerWatcher calls one former primary.
type formerWatcher struct {
	contact
	former  partner
	refused bool // the last call
	lines   loglimit.Limiter
}

// supersede reports the promotion, which stops the former primary.
func (w *formerWatcher) supersede(ctx context.Context, v *meta.View) error {
	site, err := w.ask(ctx, v, opSupersede, answerTimeout)
	if w.refused {
		return errors.Join(err, w.noteRefusal(ctx, v, err))
	}
	if err != nil {
		return err
	}
	hasStopped := derivesFrom(site.History, w.former.History)
	if hasStopped && !site.Unpaired {
		w.Log.Info("the former primary has learned of the promotion", "cluster", site.Cluster)
		site.Role = meta.SiteSuperseded
	}
	if err := w.noteAnswer(ctx, v, &site); err != nil {
		return err
	}
	if !hasStopped && !w.former.matches(&site) && !site.follows(v) {
		return nil // another cluster has its address, and the former primary may still return
	}
	return w.watchAs(ctx, site.Cluster)
}

// observe finds out whether the former primary serves clients again.
func (w *formerWatcher) observe(ctx context.Context, v *meta.View) error {
	standby, _ := readSetting[record](v, standbyPrefix+w.former.Cluster)
	// A former primary that follows this cluster also copies a new password, and then refuses the old one.
	hasFollowed := standby.SinceMs == stateOf(v).SinceMs
	if w.refused && hasFollowed && standby.age(w.NowMs()) < recordLifetime {
		return nil
	}
	site, err := w.ask(ctx, v, opHello, helloTimeout)
	if w.refused && !hasFollowed {
		return errors.Join(err, w.noteRefusal(ctx, v, err))
	}
	if err != nil || site.Cluster == v.ClusterID() {
		return err
	}
	if err := w.noteAnswer(ctx, v, &site); err != nil {
		return err
	}
	if site.follows(v) && site.Cluster != w.former.Cluster {
		return w.watchAs(ctx, site.Cluster)
	}
	return nil
}

func (p *peerSite) follows(v *meta.View) bool {
	return p.Role == meta.SiteStandby && p.History == historyOf(v)
}

func (w *formerWatcher) ask(ctx context.Context, v *meta.View, op string, timeout time.Duration) (peerSite, error) {
	q := request{Op: op}
	if !v.IsPassive() && !IsTest(v) {
		q.Report = &report{Serves: true, URLs: w.ownAddresses(ctx, v, w.former)}
	}
	_, site, err := w.send(ctx, w.former, q, timeout)
	w.refused = errors.Is(err, ErrRefused)
	return site, err
}

func (w *formerWatcher) noteAnswer(ctx context.Context, v *meta.View, site *peerSite) error {
	serves := site.Role == meta.SitePrimary && !site.Test && !site.Unpaired
	switch {
	case serves && w.former.matches(site):
		return w.noteServing(ctx, v, "the former primary serves clients too")
	case serves:
		return w.noteServing(ctx, v, fmt.Sprintf("a new cluster, %s, serves clients at the address of the former primary", site.Cluster))
	}
	if err := w.deleteSetting(ctx, v, servingPrefix+w.former.id()); err != nil || !site.Unpaired {
		return err
	}
	return w.dropPartners(ctx, func(p partner) bool { return p.id() == w.former.id() })
}

// noteRefusal reports a former primary that cannot be asked, unless it says that it serves no clients. A site that
// was rebuilt as a standby has copied the present password, and so refuses an earlier one.
func (w *formerWatcher) noteRefusal(ctx context.Context, v *meta.View, refusal error) error {
	if !errors.Is(refusal, ErrPassive) {
		return w.noteServing(ctx, v, fmt.Sprintf("the former primary may be serving clients, and refuses this cluster's calls (%v)", refusal))
	}

	// It is still called, because a refusal does not prove that it has learned of the promotion.
	return w.deleteSetting(ctx, v, servingPrefix+w.former.id())
}

func (w *formerWatcher) noteServing(ctx context.Context, v *meta.View, problem string) error {
	if !v.IsPassive() && w.lines.Due("", reportInterval) {
		w.Log.Error("there may be two primaries", "err", problem)
	}
	r := report{Serves: true, URLs: allWithoutCredentials(w.former.URLs), Problem: plainText(problem)}
	return w.store(ctx, v, servingPrefix, record{report: r, Cluster: w.former.id(), Pairing: w.former.Pairing})
}

// watchAs continues with observe, and expects a cluster at the former primary's addresses.
func (w *formerWatcher) watchAs(ctx context.Context, cluster string) error {
	p := w.former
	p.Cluster = cluster
	_, err := w.update(ctx, func(v *meta.View, st *state) error {
		if st.Role == meta.SitePromoting { // a promotion needs its revision until it ends
			return errUnchanged
		}
		st.onlyWatch(p)
		st.Problem = ""
		return nil
	})
	return err
}
