package envelope

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"warren/management/api"
	"warren/test/harness"
)

// standbySite is a warm standby of one node, with the same limits as the primary's nodes.
type standbySite struct {
	cluster, primary *harness.Cluster
	node             *node
}

func (r *run) createStandby(binary string, primary *harness.Cluster) {
	cluster, nodes := r.createCluster(binary, filepath.Join(r.dir, "standby"), 1)
	nodes[0].namePrefix = "standby-"
	r.standby = &standbySite{cluster: cluster, primary: primary, node: nodes[0]}
}

// allNodes returns the nodes of the primary and of its standby.
func (r *run) allNodes() []*node {
	if r.standby == nil {
		return r.nodes
	}
	return append(slices.Clip(r.nodes), r.standby.node)
}

func (r *run) startStandby() {
	s := r.standby
	if s == nil {
		return
	}
	r.startStandbyNode()
	if r.load.Standby != standbyLate {
		s.follow()
		r.awaitRound()
	}
	switch r.load.Standby {
	case standbyFrozen:
		s.node.Pause()
	case standbyDown:
		s.node.pid.Store(0)
		s.node.Kill()
	}
}

func (r *run) startStandbyNode() {
	r.startNodes(r.standby.node)
	r.await(func() bool {
		code, _, _ := r.standby.node.Site().Get("/readyz?standby=ok")
		return code == http.StatusOK
	})
}

// follow gives the standby one URL. It learns the others.
func (s *standbySite) follow() { s.cluster.Follow(s.primary, s.primary.HTTPAddresses()[:1]) }

// releaseStandby lets a standby that has waited copy the backlog, so that the event occurs during that copy.
func (r *run) releaseStandby() {
	switch r.load.Standby {
	case standbyLate:
		r.standby.follow()
	case standbyFrozen:
		r.standby.node.Resume()
	case standbyDown:
		r.startStandbyNode()
	}
}

// awaitRound waits until the standby's replication point has passed the present.
func (r *run) awaitRound() {
	nowMs, lacking := time.Now().UnixMilli(), int64(0)
	r.await(func() bool {
		sleep(r.ctx, retryPeriod)
		st := r.standby.cluster.StandbyStatus()
		if st.PointMs > nowMs {
			return true
		}
		if st.LagBytes < lacking {
			r.recordProgress()
		}
		lacking = st.LagBytes
		if st.Problem != "" || r.stallReason.Load() == nil {
			r.stallReason.Store(&Violation{Kind: "standby", Detail: fmt.Sprintf("the standby does not catch up: %+v", st)})
		}
		return false
	})
}

// compareStandby waits for a round after which the standby has as many messages as the primary had during it.
func (r *run) compareStandby() {
	s := r.standby
	if s == nil {
		return
	}
	r.await(func() bool {
		before, errBefore := s.primary.Status(1)
		r.awaitRound()
		copied, errCopied := s.cluster.Status(1)
		after, errAfter := s.primary.Status(1)
		if err := errors.Join(errBefore, errCopied, errAfter); err != nil {
			r.stallReason.Store(&Violation{Kind: "service", Detail: err.Error()})
			return false
		}
		queues := copiedQueues(before)
		first, got, last := countMessages(before, queues), countMessages(copied, queues), countMessages(after, queues)
		r.stallReason.Store(&Violation{Kind: "standby", Detail: fmt.Sprintf("the standby has %d messages, but the primary had %d and then %d", got, first, last)})
		return min(first, last) <= got && got <= max(first, last)
	})
}

// awaitStandbyReport waits until the primary shows that its standby has caught up.
func (r *run) awaitStandbyReport() {
	if r.standby == nil {
		return
	}
	hasCaughtUp := func(c api.OtherCluster) bool {
		return !c.FirstCopy && c.Problem == "" && c.LagSeconds < progressTimeout.Seconds()
	}
	r.await(func() bool {
		sleep(r.ctx, retryPeriod)
		st, err := r.standby.primary.Status(1)
		if err != nil {
			r.stallReason.Store(&Violation{Kind: "service", Detail: err.Error()})
			return false
		}
		r.stallReason.Store(&Violation{Kind: "standby", Detail: fmt.Sprintf("the standby has caught up, but its primary shows %+v", st.Standby)})
		return st.Standby != nil && slices.ContainsFunc(st.Standby.Standbys, hasCaughtUp)
	})
}

type queueKey struct{ vhost, name string }

// copiedQueues returns the listed queues of the load that a standby must have. A status may not list all queues.
func copiedQueues(st api.Status) map[queueKey]bool {
	queues := map[queueKey]bool{}
	for _, q := range st.Queues {
		queues[queueKey{q.VHost, q.Name}] = q.Group != 0 && !q.Exclusive && !strings.HasPrefix(q.Name, bystanderQueue)
	}
	return queues
}

func countMessages(st api.Status, queues map[queueKey]bool) (count int64) {
	for _, q := range st.Queues {
		if queues[queueKey{q.VHost, q.Name}] {
			count += q.Ready + q.Unacked
		}
	}
	return count
}
