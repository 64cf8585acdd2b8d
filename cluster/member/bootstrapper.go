package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"warren/cluster/identity"
	"warren/cluster/rpc"
)

const (
	// stableFor is how long the same nodes must be visible before they bootstrap a cluster.
	stableFor = 500 * time.Millisecond
	// peerCheckInterval is how often a node without a cluster checks its peers.
	peerCheckInterval = 100 * time.Millisecond
	// logEvery is how often such a node logs why it is waiting.
	logEvery             = 10 * time.Second
	bootstrapCallTimeout = 2 * time.Second
)

// Formation describes how this node became a member of its cluster.
type Formation struct {
	ClusterID string
	// InitialMembers are the sorted ids of the nodes that bootstrapped the cluster. It is empty on a node
	// that joined later.
	InitialMembers []string
	// Bootstrap asks the node to create the groups with InitialMembers, and to call Cluster.MarkBootstrapped
	// when they exist. It stays true across restarts until then.
	Bootstrap bool
	// Join is true if the node was admitted as a new member during this start.
	Join bool
}

// Bootstrapper brings a new node into a cluster, by bootstrapping one with other new nodes or by joining one.
type Bootstrapper struct {
	id            *identity.Identity
	log           *slog.Logger
	expectedNodes int
	joinList      []string
	caller        rpc.Caller

	lastWait atomic.Value // the result of Waiting

	// The following fields must be set before Run.
	Gossip     *Gossip
	Discovery  *Discovery
	OnJoin     JoinHandler
	CheckPeers PeerCheck
	Level      int // Joiner.Level of this node

	Done      chan struct{} // closed when formed
	Formation Formation     // valid once Done is closed
	Failed    chan error    // cap 1: the error that prevents this node from using its join list
}

// NewBootstrapper returns a Bootstrapper for a cluster of expect initial members, including this node. The
// caller must set Gossip and Discovery.
func NewBootstrapper(id *identity.Identity, expect int, join []string, caller rpc.Caller, log *slog.Logger) *Bootstrapper {
	return &Bootstrapper{id: id, log: log, expectedNodes: expect, joinList: join, caller: caller, Done: make(chan struct{}), Failed: make(chan error, 1)}
}

// Register installs the handlers for bootstrap and join requests.
func (f *Bootstrapper) Register(h *rpc.Handlers) {
	prepareCall.Handle(h, f.onPrepare)
	commitCall.Handle(h, f.onCommit)
	statusCall.Handle(h, f.onStatus)
	admitCall.Handle(h, f.onAdmit)
}

// Run runs until the node belongs to a cluster or has failed permanently.
func (f *Bootstrapper) Run(ctx context.Context) {
	joined := false
	var candidateIDs []string // unchanged since stableSince
	var stableSince, loggedAt time.Time
	loggedAt = time.Now()
	if f.id.Get().IsStandalone() {
		f.Discovery.awaitFirstRound(ctx)
	}
	for {
		self := f.id.Get()
		if err := f.Discovery.checkJoinTargets(self); err != nil && !joined {
			f.Failed <- err
			return
		}
		if self.ClusterID != "" {
			f.finish(self, joined)
			return
		}
		members, changed := f.Gossip.Members()
		f.lastWait.Store(f.describeWait(members))
		checkErr := f.checkPeers(ctx, members)
		if _, refused := errors.AsType[*Refusal](checkErr); refused {
			f.Failed <- fmt.Errorf("cannot join: %w", checkErr)
			return
		}
		switch now := time.Now(); {
		case checkErr != nil:
			f.lastWait.Store(Wait{Reason: notJoined + checkErr.Error()})
		case self.Prepared != nil && self.Prepared.InitialMembers[0] == self.ID:
			f.coordinateAttempt(ctx, self.Prepared)
			continue
		case self.Prepared != nil:
			f.pollAttempt(ctx, self.Prepared)
		case f.anyInCluster(members):
			var err error
			if joined, err = f.tryJoin(ctx, members); err != nil {
				f.Failed <- err
				return
			}
		case len(f.joinList) == 0 && f.expectedNodes <= 1:
			f.beginAttempt([]string{self.ID})
			continue
		case f.expectedNodes > 1:
			if err := f.checkName(ctx, members); err != nil {
				f.Failed <- err
				return
			}
			if c := f.candidates(members); !slices.Equal(c, candidateIDs) {
				candidateIDs, stableSince = c, now
			}
			if len(candidateIDs) == f.expectedNodes && candidateIDs[0] == self.ID && now.Sub(stableSince) >= stableFor {
				f.beginAttempt(candidateIDs)
				continue
			}
		}
		if time.Since(loggedAt) >= logEvery {
			loggedAt = time.Now()
			f.logWaiting(members)
		}
		if f.id.Get().ClusterID != "" {
			continue
		}
		t := time.NewTimer(peerCheckInterval)
		select {
		case <-changed:
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			return
		}
		t.Stop()
	}
}

// PeerCheck decides whether a new node may share a cluster with the running nodes, which include itself. It returns a
// *Refusal if it may not, and another error if it cannot tell yet.
type PeerCheck func(ctx context.Context, running []Member) error

func (f *Bootstrapper) checkPeers(ctx context.Context, members []Member) error {
	isDown := func(m Member) bool { return !m.Alive }
	return f.CheckPeers(ctx, slices.DeleteFunc(slices.Clone(members), isDown))
}

func (f *Bootstrapper) finish(self *identity.File, joined bool) {
	f.Formation = Formation{
		ClusterID: self.ClusterID, InitialMembers: self.InitialMembers,
		Bootstrap: len(self.InitialMembers) > 0 && !self.Bootstrapped, Join: joined,
	}
	switch {
	case joined:
		f.lastWait.Store(Wait{Reason: notJoined + "it is copying the metadata"})
		f.log.Info("joined the cluster", "cluster", self.ClusterID)
	case f.Formation.Bootstrap:
		f.lastWait.Store(Wait{Reason: notFormed + "it is electing its first leader"})
		f.log.Info("bootstrapped a new cluster", "cluster", self.ClusterID, "initial_nodes", self.InitialMembers)
	default:
		f.lastWait.Store(Wait{})
		f.log.Info("restarting as a member of the cluster", "cluster", self.ClusterID)
	}
	close(f.Done)
}

func (f *Bootstrapper) anyInCluster(members []Member) bool {
	return slices.ContainsFunc(members, func(m Member) bool { return m.Alive && m.ClusterID != "" })
}

// candidates returns the ids of the nodes that would bootstrap the cluster: the f.expectedNodes lowest ids
// among the visible nodes without a cluster, at most one per name. Any other nodes join later.
func (f *Bootstrapper) candidates(members []Member) (ids []string) {
	for i, m := range members { // in order of id
		nameTaken := slices.ContainsFunc(members[:i], func(o Member) bool { return o.Alive && sameName(o, m) })
		if m.Alive && m.ClusterID == "" && !m.Prepared && !nameTaken && len(ids) < f.expectedNodes {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

func (f *Bootstrapper) logWaiting(members []Member) {
	self := f.id.Get()
	var visibleNodes []string
	for _, m := range members {
		if m.Alive && m.ID != self.ID {
			visibleNodes = append(visibleNodes, m.ID+" at "+m.Addr)
		}
	}
	args := []any{"seen", formatList(visibleNodes), "unreachable", formatList(f.Discovery.UnreachedNames())}
	switch {
	case self.Prepared != nil:
		f.log.Warn("waiting for the node that coordinates the bootstrap; "+
			"if it is permanently lost, stop the initial nodes, delete their data directories and start them again",
			append(args, "coordinator", self.Prepared.InitialMembers[0], "initial_nodes", self.Prepared.InitialMembers)...)
	case f.expectedNodes > 1 && !f.anyInCluster(members):
		f.log.Info("waiting for the initial nodes to bootstrap the cluster", append(args, "expected", f.expectedNodes)...)
	default:
		f.log.Info("waiting to join the cluster", append(args, "reason", f.Waiting().Reason)...)
	}
}

func formatList(items []string) string { return cmp.Or(strings.Join(items, ", "), "none") }
