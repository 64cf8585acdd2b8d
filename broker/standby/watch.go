package standby

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"slices"
	"sync"
	"time"

	"warren/fsm/meta"
)

// watchInterval is the time between two calls to a partner. The first calls after a change follow sooner.
const watchInterval = 5 * time.Second

// watchList has the partners that a state makes this cluster call. These calls are independent of the rounds, so
// they continue while a round is slow or fails.
type watchList struct {
	primary             *partner // gets this cluster's reports as a standby
	supersedes, watched []partner
}

func watchListOf(v *meta.View) (w watchList) {
	if v.Site().Revision == 0 {
		return w
	}
	st := stateOf(v)
	w.supersedes = st.Supersedes
	switch {
	case st.Test:
		w.primary = st.Spared
	case st.Role == meta.SitePrimary:
		w.watched = st.Watched
	case st.Role == meta.SiteStandby && len(st.URLs) > 0:
		w.primary = &partner{History: st.History, Pairing: st.Pairing, URLs: st.URLs}
	}
	return w
}

func (w watchList) isEmpty() bool { return w.primary == nil && len(w.supersedes)+len(w.watched) == 0 }

// watchPartners calls the partners while this node leads the metadata, until ctx ends.
func (s *Service) watchPartners(ctx context.Context) {
	for ctx.Err() == nil {
		v, err := s.awaitView(ctx, func(v *meta.View) bool { return !watchListOf(v).isEmpty() })
		if err != nil || !s.Meta.Leads() {
			_ = sleep(ctx, leadershipPoll)
			continue
		}
		list := watchListOf(v)
		hasChanged := func(next *meta.View) bool {
			isSame := next.Site() == v.Site() // saves decoding the state
			return !isSame && !reflect.DeepEqual(list, watchListOf(next))
		}
		s.whileLeading(ctx, hasChanged, func(ctx context.Context) { s.watchAll(ctx, list) })
	}
}

func (s *Service) watchAll(ctx context.Context, list watchList) {
	var wg sync.WaitGroup
	defer wg.Wait()
	if list.primary != nil {
		w := &primaryWatcher{contact: contact{Service: s}}
		wg.Go(func() { s.repeat(ctx, watchInterval, w.report) })
	}
	for _, p := range list.supersedes {
		w := &formerWatcher{contact: contact{Service: s}, former: p}
		wg.Go(func() { s.repeat(ctx, retryDelay, w.supersede) })
	}
	for _, p := range list.watched {
		w := &formerWatcher{contact: contact{Service: s}, former: p}
		wg.Go(func() { s.repeat(ctx, watchInterval, w.observe) })
	}
}

// repeat runs call with the current View, until ctx ends. It repeats a failed call after at most retry.
func (s *Service) repeat(ctx context.Context, retry time.Duration, call func(context.Context, *meta.View) error) {
	for interval := retryDelay; ctx.Err() == nil; interval = min(2*interval, watchInterval) {
		v, err := s.currentView(ctx)
		if err == nil {
			err = call(ctx, v)
		}
		delay := interval
		if errors.Is(err, ErrRefused) {
			delay = refusedDelay
		} else if err != nil {
			delay = min(interval, retry)
		}
		_ = sleep(ctx, delay)
	}
}

// primaryWatcher tells a primary how its standby is, and learns the primary's addresses.
type primaryWatcher struct {
	contact
	checkedAt time.Time // the addresses
}

func (w *primaryWatcher) report(ctx context.Context, v *meta.View) error {
	st := stateOf(v)
	p := primaryOf(v, st)
	if st.Spared != nil {
		p = *st.Spared
	}
	if len(p.URLs) == 0 {
		return errConflict
	}
	r := &report{
		LagMs:     w.NowMs() - cmp.Or(st.PointMs, st.IncompleteSinceMs, st.SinceMs),
		FirstCopy: st.PointMs == 0,
		Problem:   StatusOf(v, w.NowMs()).Problem,
		URLs:      w.ownAddresses(ctx, v, p),
	}
	if st.Test {
		r.Problem = "it was promoted for a test, and copies nothing"
	} else {
		r.MessageBytesMax = w.MessageBytesMax()
	}
	url, site, err := w.send(ctx, p, request{Op: opHello, Report: r, Describe: withoutCredentials(templateOf(p.URLs))}, helloTimeout)
	switch {
	case err != nil:
		return err
	case site.Unpaired:
		return w.dropPartners(ctx, p.isSame)
	case st.Test, site.Cluster == v.ClusterID(), !derivesFrom(site.History, p.History):
		return nil
	}
	w.workingURL.Store(url)
	return w.learn(ctx, v, url, &site)
}

// learn updates the address book from the primary's answer at a URL.
func (w *primaryWatcher) learn(ctx context.Context, v *meta.View, url string, site *peerSite) error {
	st := stateOf(v)
	book := addressBookOf(v, st)
	book.Cluster = site.Cluster
	mustCheck := book.setMembers(site.Members)
	if slices.Contains(st.URLs, url) {
		book.noteGiven(url, site)
	}
	if mustCheck || time.Since(w.checkedAt) >= addressCheckInterval {
		w.checkAddresses(ctx, &book, st.URLs)
		w.checkedAt = time.Now()
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return w.writeSetting(ctx, v, addressesSetting, book)
}
