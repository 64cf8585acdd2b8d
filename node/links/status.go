package links

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/bridge"
	"warren/fsm/meta"
	"warren/internal/loglimit"
	"warren/internal/wallclock"
	"warren/management/api"
	"warren/mq"
	"warren/node/peers"
)

const (
	statusCall = peers.List[api.LinkStatus](peers.Links)
	// statusTimeout is how long a listing waits for the nodes that own links.
	statusTimeout = 3 * time.Second
	// recoveredAfter is how long a link must run for its next failure to count as unrelated to the last.
	recoveredAfter = 30 * time.Second
)

// status is this node's status of a link during one epoch, across reconnects and definition changes.
type status struct {
	epoch       uint64
	logThrottle loglimit.Limiter
	savePending atomic.Bool // the outcome of the last Save is unknown

	mu       sync.Mutex
	base     api.LinkStatus // without the fields that come from progress
	progress bridge.Progress
	// forwardedAtFailure is progress.Forwarded at base.FailingSince.
	forwardedAtFailure uint64
}

// prepareStatus resets a link's status to the starting state and returns it, creating it if necessary.
func (m *Manager) prepareStatus(id meta.LinkID, epoch uint64, link *bridge.Link) *status {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.statuses[id]
	if s == nil {
		s = &status{epoch: epoch, base: api.LinkStatus{ID: id, Node: m.cfg.Name, Since: time.Now()}}
		m.statuses[id] = s
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.base.Reason, s.base.Fields = "", link.Fields
	s.resetLocked(api.LinkStarting)
	return s
}

// beginAttempt records a connection attempt. The reason for the last failure is kept until the link runs.
func (s *status) beginAttempt() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.resetLocked(api.LinkStarting)
}

// endAttempt records the end of a connection attempt. If failed is set, reason becomes the last error.
func (s *status) endAttempt(reason string, failed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	recovered := s.base.State == api.LinkRunning && time.Since(s.base.Since) >= recoveredAfter || s.progress.Forwarded != s.forwardedAtFailure
	if failed && (recovered || s.base.FailingSince.IsZero()) {
		s.base.FailingSince, s.forwardedAtFailure = time.Now(), s.progress.Forwarded
	}
	s.resetLocked(api.LinkTerminated)
	s.base.Reason = reason
	if reason == "" {
		s.base.State = api.LinkStarting // the link restarts with another definition or on another node
	}
	if failed {
		s.base.LastError, s.base.LastErrorAt = reason, time.Now()
	}
}

// resetLocked enters a state other than running. The caller must hold s.mu.
func (s *status) resetLocked(state string) {
	if s.base.State == api.LinkRunning {
		s.base.Since = time.Now()
	}
	s.base.State = state
	s.progress = bridge.Progress{Forwarded: s.progress.Forwarded, InDoubt: s.progress.InDoubt, Backlog: -1, Remaining: -1}
}

// applyProgress applies a progress update from the link. It reports whether the link has just started running.
func (s *status) applyProgress(update func(*bridge.Progress)) (started bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	update(&s.progress)
	if s.progress.Running == (s.base.State == api.LinkRunning) {
		return false
	}
	s.base.State, s.base.Since, s.base.Reason = api.LinkStarting, time.Now(), ""
	if s.progress.Running {
		s.base.State = api.LinkRunning
	}
	return s.progress.Running
}

// runningFor returns how long the link has been running, or 0.
func (s *status) runningFor() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.base.State != api.LinkRunning {
		return 0
	}
	return time.Since(s.base.Since)
}

func (s *status) snapshot() api.LinkStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	out, p := s.base, &s.progress
	if p.Forwarded != s.forwardedAtFailure {
		out.FailingSince = time.Time{}
	}
	out.Fields = map[string]string{}
	maps.Copy(out.Fields, s.base.Fields)
	maps.Copy(out.Fields, p.Fields)
	out.Progress = api.LinkProgress{
		Blocked: p.Blocked, Forwarded: p.Forwarded, Pending: p.Pending, Oldest: p.Oldest,
		Backlog: p.Backlog, Remaining: p.Remaining, Once: p.Once, InDoubt: p.InDoubt,
	}
	return out
}

// inClusterTime converts the times of a snapshot, so that any node can judge them.
func inClusterTime(s api.LinkStatus, clock wallclock.Reading) api.LinkStatus {
	s.At = time.Now()
	for _, t := range []*time.Time{&s.At, &s.Since, &s.LastErrorAt, &s.FailingSince, &s.Progress.Oldest} {
		*t = clock.FromLocal(*t)
	}
	return s
}

// Local returns the status of the links that this node owns.
func (m *Manager) Local() (all []api.LinkStatus) {
	m.mu.Lock()
	statuses := slices.Collect(maps.Values(m.statuses))
	m.mu.Unlock()
	for _, s := range statuses {
		all = append(all, inClusterTime(s.snapshot(), m.cfg.Clock.LatestMs))
	}
	slices.SortFunc(all, func(a, b api.LinkStatus) int { return compareIDs(a.ID, b.ID) })
	return all
}

// List returns the status of every link defined in this node's metadata.
func (m *Manager) List(ctx context.Context) (all []api.LinkStatus, err error) {
	set := m.linkSets.forView(m.cfg.Metadata.View())
	reports := m.collectReports(ctx, set.view)
	for _, id := range slices.SortedFunc(maps.Keys(set.links), compareIDs) {
		s := api.LinkStatus{
			ID: id, State: api.LinkStarting, Fields: maps.Clone(set.links[id].Fields), Progress: api.LinkProgress{Backlog: -1, Remaining: -1},
		}
		node, owned := ownerNode(set.view, set.view.Link(id))
		if n := set.view.NodeByID(node); n != nil {
			s.Node = n.Name
		}
		if reported, ok := reports[node][id]; ok {
			s = reported
		} else if set.view.IsPassive() {
			s.Reason = "links run only on the primary"
		} else if set.suspended {
			s.Reason = "links do not run after a promotion for a test"
		} else if !owned {
			s.Reason = "waiting for a node to run it"
		} else if reports[node] == nil {
			s.State, s.Reason = api.LinkUnknown, "its node does not respond"
		}
		all = append(all, s)
	}
	return all, ctx.Err()
}

// collectReports queries the nodes that own links. A node that does not respond has no entry in the result.
func (m *Manager) collectReports(ctx context.Context, v *meta.View) map[mq.NodeID]map[meta.LinkID]api.LinkStatus {
	owners := map[mq.NodeID]bool{}
	for record := range v.Links() {
		node, _ := ownerNode(v, record)
		owners[node] = true
	}
	reports := map[mq.NodeID]map[meta.LinkID]api.LinkStatus{}
	merge := func(node string, all []api.LinkStatus, err error) {
		if err == nil {
			byID := map[meta.LinkID]api.LinkStatus{}
			for _, s := range all {
				byID[s.ID] = s
			}
			reports[mq.NodeID(node)] = byID
		}
	}
	merge(string(m.cfg.ID), m.Local(), nil)
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	peers.CallAll(m.cfg.Peers, func(peer string) ([]api.LinkStatus, error) {
		if !owners[mq.NodeID(peer)] {
			return nil, nil
		}
		return statusCall.Fetch(ctx, m.cfg.Peers, peer, peers.Filter{})
	}, merge)
	return reports
}
