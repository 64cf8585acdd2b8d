package standby

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"warren/broker/metadata"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/tuning"
	"warren/mq"
)

const (
	// leadershipPoll is how often a node checks whether it leads the metadata, while its cluster has a task.
	leadershipPoll = 200 * time.Millisecond
	// retryDelay follows a failed task.
	retryDelay = 500 * time.Millisecond
	// refusedDelay replaces retryDelay after a refusal. Frequent logins with an old password would make the other
	// cluster refuse the operator's login with the new one too.
	refusedDelay = 10 * time.Second
)

// ErrRefused means that a server has answered, but does not serve the feed to this cluster.
var ErrRefused = errors.New("the feed was refused")

// ErrPassive accompanies the error of a server that says it serves no clients.
var ErrPassive = errors.New("that cluster serves no clients")

// Node connects a Service to other clusters. Its errors contain no credentials.
type Node struct {
	// Post sends a request to the feed of a management URL, and returns the response as it arrives.
	Post func(ctx context.Context, url string, request []byte) (io.ReadCloser, error)
	// Disconnect closes the connections that Post keeps for a URL.
	Disconnect func(url string)
	// CheckURL returns why a URL cannot be used, or nil.
	CheckURL func(url string, allowHTTP bool) error
	// OwnURLs returns the URLs of this cluster's nodes, with the credentials and options of primaryURL.
	OwnURLs func(ctx context.Context, primaryURL string) []string
	// Members describes the nodes of this cluster that respond, without their IDs and names.
	Members func(context.Context, MemberQuery) map[mq.NodeID]Member
	// CheckAlarms makes this node measure its memory and disk space soon.
	CheckAlarms func()
	// Name returns the name by which other brokers know this cluster.
	Name func() string
}

// Options are the dependencies of a Service.
type Options struct {
	Node
	Peers       *peer.Peers
	Meta        *metadata.Replica
	NowMs       func() int64
	Log         *slog.Logger
	Limits      tuning.Limits
	Survey      func(context.Context, []*meta.Queue) map[mq.QueueID]peer.QueueStat
	AwaitAlarms func(context.Context, mq.GroupID) error
	LowOnDisk   func(mq.GroupID) bool
	// MessageBytesMax is blocking.Table.MessageBytesMax.
	MessageBytesMax func() int64
}

// Service serves the feed and the operator's commands on one node. It is safe for concurrent use.
type Service struct {
	Options
	cutter     *cutter
	running    atomic.Bool
	workingURL atomic.Value // a string: where the primary has answered the last report
}

// New returns a Service. It does its part of the cluster's tasks while Run runs.
func New(o Options) *Service { return &Service{Options: o, cutter: newCutter(o.Peers, o.Meta)} }

// Run does the task of the cluster's role while this node leads the metadata, until ctx ends. It must
// not be called before a disaster recovery has finished, because the history changes only at its end.
func (s *Service) Run(ctx context.Context) {
	s.running.Store(true)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { s.watchPartners(ctx) })
	for ctx.Err() == nil {
		v, err := s.awaitView(ctx, func(v *meta.View) bool { return v.Site().Revision > 0 && s.taskOf(stateOf(v)) != nil })
		if err == nil && s.Meta.Leads() {
			s.runTask(ctx, stateOf(v))
		} else {
			_ = sleep(ctx, leadershipPoll)
		}
	}
}

// taskOf returns the work that a state calls for, or nil. A task is repeated until the state calls for another.
func (s *Service) taskOf(st state) func(context.Context, state) error {
	switch {
	case st.Role == meta.SiteStandby:
		return s.follow
	case st.Role == meta.SitePromoting && st.Fork != nil:
		return s.saveFork
	case st.Role == meta.SitePromoting:
		return s.activateGroups
	case st.Role == meta.SiteStopping:
		return s.stopServing
	case st.Role == meta.SiteStopped, st.Offered:
		return s.expireHandover
	case st.Role == meta.SiteSuperseded && st.MustSuspend:
		return s.suspendSuperseded

	}
	return nil
}

func hasSameTask(a, b state) bool {
	if a.Role == meta.SiteStandby && b.Role == meta.SiteStandby { // each round raises the revision
		return a.History == b.History && a.SinceMs == b.SinceMs && slices.Equal(a.URLs, b.URLs)
	}
	return a.Revision == b.Revision
}

// runTask runs a task once. It cancels the task when it becomes obsolete, for speed alone: each step of a task
// names the revision that it belongs to.
func (s *Service) runTask(ctx context.Context, st state) {
	isObsolete := func(v *meta.View) bool { return !hasSameTask(st, stateOf(v)) }
	s.whileLeading(ctx, isObsolete, func(ctx context.Context) {
		if err := s.taskOf(st)(ctx, st); err != nil && ctx.Err() == nil {
			s.Log.Debug("a task of the standby replication failed", "role", st.Role, "err", err)
			_ = sleep(ctx, retryDelay)
		}
	})
}

// whileLeading runs work, and cancels it when it is obsolete or this node no longer leads the metadata.
func (s *Service) whileLeading(ctx context.Context, isObsolete func(*meta.View) bool, work func(context.Context)) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		defer cancel()
		_, _ = s.awaitView(ctx, isObsolete)
	})
	wg.Go(func() {
		defer cancel()
		for s.Meta.Leads() && sleep(ctx, leadershipPoll) == nil {
		}
	})
	work(ctx)
}

func delayAfter(err error) time.Duration {
	if errors.Is(err, ErrRefused) || (err != nil && isDiverged(err.Error())) {
		return refusedDelay
	}
	return retryDelay
}

func sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// inParallel calls f for all items concurrently. The first error cancels the other calls, and is returned.
func inParallel[T any](ctx context.Context, items []T, f func(context.Context, T) error) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, item := range items {
		group.Go(func() error { return f(ctx, item) })
	}
	return group.Wait()
}

func groupsOf(v *meta.View) (ids []mq.GroupID) {
	for _, g := range v.Groups() {
		ids = append(ids, g.ID)
	}
	return ids
}
