package standby

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"warren/fsm/meta"
)

const (
	// helloTimeout is how long the other cluster has for a request without a body.
	helloTimeout = 5 * time.Second
	// largestShown is how many queues a DiscardError names.
	largestShown = 5
)

// FollowOptions are the arguments of Follow.
type FollowOptions struct {
	URLs      []string // of the primary's nodes, with credentials
	AllowHTTP bool
	Discard   bool // delete this cluster's queues
}

// DiscardError describes what a cluster would lose by following a primary.
type DiscardError struct {
	Queues   int
	Messages uint64
	Largest  []string // descriptions of the queues with the most messages
}

// Error implements error.
func (e *DiscardError) Error() string {
	text := fmt.Sprintf("following would discard this cluster's definitions, MQTT state, and %d queues and streams with %d messages", e.Queues, e.Messages)
	if len(e.Largest) > 0 {
		text += " (" + strings.Join(e.Largest, ", ") + ")"
	}
	return text + ": take a backup if you need them, and repeat the command with --discard"
}

// Follow makes this cluster a standby, or changes the URLs of its primary.
func (s *Service) Follow(ctx context.Context, o FollowOptions) error {
	if err := s.checkURLs(o.URLs, o.AllowHTTP); err != nil {
		return err
	}
	_, primary, err := s.callAny(ctx, o.URLs, request{Op: opHello}, helloTimeout)
	if err != nil {
		// An operator who gives up this cluster's data does not want it to stop the other one.
		if o.Discard && s.withdrawPromotion(ctx, o.URLs) == nil {
			return refuse("cannot read the primary's feed: %v; this cluster still serves and has its data, but will no longer stop its former primary: repeat the command when that one is reachable", err)
		}
		return refuse("cannot read the primary's feed: %v", err)
	}
	if err := primary.checkLevel(); err != nil {
		return err
	}
	_, err = s.update(ctx, func(v *meta.View, st *state) error {
		if primary.Cluster == v.ClusterID() {
			return refuse("the URL leads to this cluster itself: run the command on the standby, with the URL of the primary")
		}
		if st.Role == meta.SiteStandby && historyOf(v) == primary.History && !o.Discard {
			st.URLs, st.Pairing = o.URLs, rand.Uint64()
			if !isDiverged(st.Problem) { // only a round can show that this has ended
				st.Problem = ""
			}
			return nil
		}
		if err := primary.checkFollower(primary.History, v.Level()); err != nil {
			return err
		}
		if !o.Discard {
			if err := s.checkEmpty(ctx, v); err != nil {
				return err
			}
		}
		st.forgetFormerPrimaries(func(p partner) bool { return p.Cluster == primary.Cluster || derivesFrom(primary.History, p.History) })
		*st = state{
			Site:       meta.Site{Role: meta.SiteStandby, Revision: st.Revision},
			History:    primary.History,
			Recoveries: v.RecoveryCount(),
			Handovers:  primary.Handovers,
			URLs:       o.URLs,
			SinceMs:    s.NowMs(),
			MustClear:  true,
			Supersedes: st.Supersedes,
			Watched:    st.Watched,
			Pairing:    rand.Uint64(),
		}
		st.HasOwnDefinitions = true
		return nil
	})
	return err
}

func (s *Service) checkURLs(urls []string, allowHTTP bool) error {
	for _, url := range urls {
		if err := s.CheckURL(url, allowHTTP); err != nil {
			return refuse("%s", textOf(err))
		}
	}
	return nil
}

// checkEmpty returns a DiscardError if the cluster has any queue, even a hidden one.
func (s *Service) checkEmpty(ctx context.Context, v *meta.View) error {
	queues := slices.Collect(v.AllQueues())
	if len(queues) == 0 {
		return nil
	}
	queues = slices.DeleteFunc(queues, func(q *meta.Queue) bool { return q.Role != meta.ClientQueue })
	stats := s.Survey(ctx, queues)
	messagesOf := func(q *meta.Queue) uint64 { return stats[q.ID].Ready + stats[q.ID].Unacked + stats[q.ID].Scheduled }
	slices.SortStableFunc(queues, func(a, b *meta.Queue) int { return cmp.Compare(messagesOf(b), messagesOf(a)) })
	e := &DiscardError{Queues: len(queues)}
	for _, q := range queues {
		if _, known := stats[q.ID]; !known {
			return refuse("following would discard this cluster's %d queues and streams, whose messages cannot be counted now: try again, or add --discard", len(queues))
		}
		e.Messages += messagesOf(q)
		if len(e.Largest) < largestShown {
			e.Largest = append(e.Largest, fmt.Sprintf("%q in vhost %q has %d", q.Name, q.VHost, messagesOf(q)))
		}
	}
	return e
}
