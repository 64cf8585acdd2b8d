package report

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"warren/cluster/rpc"
	"warren/fsm/meta"
	"warren/internal/remote"
	"warren/management/api"
	"warren/mq"
	"warren/node/peers"
)

const (
	spaceTimeout = 800 * time.Millisecond

	// A node reports more queues than are shown, because a user may not see all of them. It adds the largest of each
	// vhost with a quota.
	reportedQueuesMax, reportedPerQuota = 100, 3

	// A survey visits each queue that has messages. It is reused for surveyReuseFactor times its duration, which keeps
	// polling cheap for any number of queues.
	surveyReuseFactor              = 100
	surveyReuseMin, surveyReuseMax = time.Second, 30 * time.Second
)

// The request names the vhosts of interest, or is nil for all.
var spaceCall = remote.JSON[[]string, api.NodeSpace](peers.Space)

// survey has the sizes of this node's replicas. It is immutable, and made only on request.
type survey struct {
	queues    []surveyedQueue  // the largest first
	held, led map[string]int64 // see api.NodeSpace
	expiresAt time.Time
}

type surveyedQueue struct {
	*meta.Queue
	bytes int64
}

type surveyCache struct {
	mu     sync.Mutex // held during a survey, so that concurrent requests share it
	latest *survey
}

// Space returns the reports of the nodes about some vhosts, or all if that is nil. It omits the nodes that
// do not respond.
func (r *Reporter) Space(ctx context.Context, vhosts []string) []api.NodeSpace {
	ctx, cancel := context.WithTimeout(ctx, spaceTimeout)
	defer cancel()

	var all []api.NodeSpace
	peers.CallAll(r.Peers, func(peer string) (api.NodeSpace, error) {
		return spaceCall.Send(ctx, rpc.To(r.Peers, peer), vhosts)
	}, func(_ string, remote api.NodeSpace, err error) {
		if err == nil {
			all = append(all, remote)
		}
	})
	return append(all, r.OwnSpace(vhosts))
}

// OwnSpace returns this node's report about some vhosts, or all if that is nil.
func (r *Reporter) OwnSpace(vhosts []string) api.NodeSpace {
	s := r.recentSurvey()
	report := api.NodeSpace{NodeID: r.Cluster.ID(), Disk: r.diskOutlook(), HeldBytes: map[string]int64{}, LedBytes: map[string]int64{}}
	if vhosts == nil {
		vhosts = slices.Collect(maps.Keys(s.held))
	}
	for _, vhost := range vhosts {
		if bytes := s.held[vhost]; bytes > 0 {
			report.HeldBytes[vhost], report.LedBytes[vhost] = bytes, s.led[vhost]
		}
	}

	wanted := map[string]int{} // by vhost, beyond reportedQueuesMax
	for vhost := range r.Broker.View().Quotas() {
		wanted[vhost] = reportedPerQuota
	}
	for _, q := range s.queues {
		isFull := len(report.Queues) >= reportedQueuesMax
		if isFull && len(wanted) == 0 {
			break
		}
		if report.HeldBytes[q.VHost] == 0 || isFull && wanted[q.VHost] == 0 {
			continue
		}

		report.Queues = append(report.Queues, api.QueueSpace{VHost: q.VHost, Name: q.Name, Kind: api.SpaceKindOf(q.Queue), Bytes: q.bytes})
		if wanted[q.VHost]--; wanted[q.VHost] <= 0 {
			delete(wanted, q.VHost)
		}
	}
	return report
}

func (r *Reporter) recentSurvey() *survey {
	c := &r.surveys
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.latest != nil && time.Now().Before(c.latest.expiresAt) {
		return c.latest
	}

	start := time.Now()
	c.latest = r.newSurvey()
	c.latest.expiresAt = time.Now().Add(min(max(surveyReuseFactor*time.Since(start), surveyReuseMin), surveyReuseMax))
	return c.latest
}

func (r *Reporter) newSurvey() *survey {
	v, sizes := r.Broker.View(), r.Broker.QueueSizes()
	s := &survey{queues: make([]surveyedQueue, 0, len(sizes)), held: map[string]int64{}, led: map[string]int64{}}

	leads := map[mq.GroupID]bool{}
	for _, g := range r.Replicas.All() {
		_, leads[mq.GroupID(g.ID())] = g.LeadingTerm()
	}

	for _, size := range sizes {
		q := v.QueueByID(size.Queue)
		if q == nil || q.Group != size.Group { // a moving queue counts once
			continue
		}

		s.queues = append(s.queues, surveyedQueue{q, size.Bytes})
		s.held[q.VHost] += size.Bytes
		if _, isTransient := q.Group.Local(); isTransient || leads[q.Group] {
			s.led[q.VHost] += size.Bytes
		}
	}

	slices.SortFunc(s.queues, func(a, b surveyedQueue) int { return cmp.Or(cmp.Compare(b.bytes, a.bytes), cmp.Compare(a.ID, b.ID)) })
	return s
}
