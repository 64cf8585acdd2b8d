package standby

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"warren/fsm/meta"
)

// partner is a cluster that this one calls: its primary, or a former one.
type partner struct {
	Cluster string   `json:",omitempty"` // empty if its ID is not known
	History string   // that both clusters had
	Pairing uint64   `json:",omitempty"` // see state
	URLs    []string // as the operator gave them, with credentials
	Learned []string `json:",omitempty"` // the URLs of its other nodes
	// Verified has those of Learned at which Cluster has answered.
	Verified []string `json:",omitempty"`
}

// id names the partner to operators.
func (p partner) id() string { return cmp.Or(p.Cluster, p.History) }

func (p partner) isSame(other partner) bool {
	return p.History == other.History && p.Pairing == other.Pairing
}

func (p partner) matches(site *peerSite) bool { return p.Cluster == "" || p.Cluster == site.Cluster }

// primaryOf returns the primary of a standby.
func primaryOf(v *meta.View, st state) partner {
	book := addressBookOf(v, st)
	p := partner{Cluster: book.Cluster, History: st.History, Pairing: st.Pairing, URLs: st.URLs}
	for _, n := range book.Nodes {
		if !n.isLearned() {
			continue
		}
		url := learnedURL(st.URLs, n.Address)
		p.Learned = append(p.Learned, url)
		if n.Verified {
			p.Verified = append(p.Verified, url)
		}
	}
	return p
}

// partnersOf returns all clusters that this one may call. The most relevant one is the last.
func partnersOf(v *meta.View, st state) []partner {
	all := slices.Concat(st.Watched, st.Supersedes)
	if st.Spared != nil {
		all = append(all, *st.Spared)
	}
	if len(st.URLs) > 0 {
		all = append(all, primaryOf(v, st))
	}
	return all
}

// reach is like callAny. It uses the learned URLs only if the partner does not answer at a given one.
func (s *Service) reach(ctx context.Context, p partner, q request, timeout time.Duration) (string, peerSite, error) {
	q.History, q.Pairing = p.History, p.Pairing
	url, site, err := s.callAny(ctx, p.URLs, q, timeout)
	if err == nil && p.matches(&site) {
		return url, site, nil
	}
	q.Recipient = p.Cluster
	usable := slices.DeleteFunc(slices.Clone(p.Learned), func(url string) bool { return s.checkLearned(p.URLs, url) != nil })
	learned, learnedSite, learnedErr := s.callAny(ctx, usable, q, timeout)
	if learnedErr == nil {
		return learned, learnedSite, nil
	}
	// A refusal at an address that was never verified may come from any server.
	if err != nil && errors.Is(learnedErr, ErrRefused) && slices.Contains(p.Verified, learned) {
		err = learnedErr
	}
	return url, site, err
}

// contact makes repeated calls to a partner. While a given URL works, it uses that one alone.
type contact struct {
	*Service
	given string // at which the partner answered last
}

func (c *contact) send(ctx context.Context, p partner, q request, timeout time.Duration) (string, peerSite, error) {
	if c.given != "" {
		q.History, q.Pairing = p.History, p.Pairing
		callCtx, cancel := context.WithTimeout(ctx, timeout)
		answer, _, err := c.call(callCtx, c.given, q)
		cancel()
		if err == nil && p.matches(&answer.Site) {
			return c.given, answer.Site, nil
		}
		c.given = ""
	}
	url, site, err := c.reach(ctx, p, q, timeout)
	if err == nil && p.matches(&site) && slices.Contains(p.URLs, url) {
		c.given = url
	}
	return url, site, err
}

// connect chooses the URL for the next rounds. Without a primary, it waits for the end of the task.
func (f *follower) connect(ctx context.Context) (err error) {
	if len(f.st.URLs) == 0 {
		<-ctx.Done()
		return ctx.Err()
	}
	f.workingURL.Store("")

	var primary peerSite
	f.url, primary, err = f.reach(ctx, primaryOf(f.Meta.View(), f.st), request{Op: opHello}, helloTimeout)
	if err != nil {
		return err
	}

	// An old primary would pause its groups for a cut, so it is refused before the first one.
	return primary.checkLevel()
}

// preferGivenURL leaves a learned URL when a given one works again.
func (f *follower) preferGivenURL() {
	working, _ := f.workingURL.Load().(string)
	if !slices.Contains(f.st.URLs, f.url) && slices.Contains(f.st.URLs, working) {
		f.url = working
	}
}
