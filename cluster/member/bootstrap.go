package member

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"warren/cluster/await"
	"warren/cluster/identity"
	"warren/cluster/rpc"
	"warren/internal/fields"
	"warren/internal/remote"
)

// A bootstrap is a two-phase commit.
//
// When the expected number of new nodes has been visible for a while, the one with the lowest id coordinates.
// It generates a cluster id for the attempt, prepares the attempt by durably saving that id and the initial
// members, and asks the other nodes to prepare it too. A node prepares only one attempt at a time. When all
// have prepared, the coordinator durably records its own membership, which is the commit point. It then
// notifies the other nodes, which also poll for the outcome. To abort, the coordinator deletes its prepared
// attempt. An aborted attempt is never resumed, since the next one has a new id. A participant that polls
// therefore gets statusCommitted, statusPrepared, or statusAborted, which is final. A crash at any point leaves one of
// these three states.

const (
	// prepareTimeout is how long a coordinator waits for the other nodes to prepare before it abandons an
	// attempt.
	prepareTimeout = 5 * time.Second
	// InitialMembersMax limits the nodes that bootstrap a cluster together.
	InitialMembersMax = 256
)

// The requests of a bootstrap.
var (
	prepareCall = remote.New(rpc.KindPrepare, attemptLayout, fields.Nothing)
	commitCall  = remote.New(rpc.KindCommit, attemptLayout, fields.Nothing)
	statusCall  = remote.New(rpc.KindStatus, attemptLayout, fields.Uint[attemptStatus])
)

// beginAttempt makes this node the coordinator of a new attempt, and durably prepares the attempt on this
// node.
func (f *Bootstrapper) beginAttempt(members []string) {
	p := &identity.BootstrapAttempt{ClusterID: newClusterID(members), InitialMembers: slices.Clone(members)}
	err := f.id.Update(func(n *identity.File) bool {
		if n.ClusterID != "" || n.Prepared != nil {
			return false
		}
		n.Prepared = p
		return true
	})
	if err != nil {
		f.log.Error("failed to start the cluster bootstrap", "err", err)
	}
}

// newClusterID generates the id for one attempt of these initial members.
func newClusterID(members []string) string {
	h := sha256.Sum256([]byte(identity.NewID() + "\n" + strings.Join(members, "\n")))
	return hex.EncodeToString(h[:identity.IDBytes/2])
}

// coordinateAttempt commits or abandons this node's attempt.
func (f *Bootstrapper) coordinateAttempt(ctx context.Context, p *identity.BootstrapAttempt) {
	f.Gossip.announceSoon()
	for deadline := time.Now().Add(prepareTimeout); ; {
		refusedErr, unreachableErr := f.prepareAll(ctx, p)
		if refusedErr == nil && unreachableErr == nil {
			break
		}
		if ctx.Err() != nil {
			return // the attempt stays prepared, and the next start continues it
		}
		if refusedErr != nil || time.Now().After(deadline) {
			f.log.Info("cluster bootstrap failed; retrying", "initial_nodes", p.InitialMembers, "err", errors.Join(refusedErr, unreachableErr))
			f.endAttempt(p, false)
			await.For(ctx, peerCheckInterval)
			return
		}
		await.For(ctx, peerCheckInterval)
	}
	if !f.endAttempt(p, true) {
		return
	}
	for _, id := range p.InitialMembers[1:] { // only an optimization, since the participants also poll
		cctx, cancel := context.WithTimeout(ctx, bootstrapCallTimeout)
		if _, err := commitCall.Send(cctx, rpc.To(f.caller, id), *p); err != nil {
			f.log.Debug("failed to notify an initial node of the bootstrap", "peer", id, "err", err)
		}
		cancel()
	}
}

// prepareAll asks every other initial member to prepare the attempt. A refusal ends the attempt, while an
// unreachable node may be retried.
func (f *Bootstrapper) prepareAll(ctx context.Context, p *identity.BootstrapAttempt) (refusedErr, unreachableErr error) {
	for _, id := range p.InitialMembers[1:] {
		cctx, cancel := context.WithTimeout(ctx, bootstrapCallTimeout)
		_, err := prepareCall.Send(cctx, rpc.To(f.caller, id), *p)
		cancel()
		if _, isRefusal := errors.AsType[*rpc.RemoteError](err); isRefusal {
			return fmt.Errorf("node %s: %w", id, err), nil
		}
		if err != nil {
			return nil, fmt.Errorf("node %s: %w", id, err)
		}
	}
	return nil, nil
}

// endAttempt commits or abandons the prepared attempt p, and reports whether it did.
func (f *Bootstrapper) endAttempt(p *identity.BootstrapAttempt, commit bool) bool {
	ended := false
	err := f.id.Update(func(n *identity.File) bool {
		if n.Prepared == nil || n.Prepared.ClusterID != p.ClusterID || n.ClusterID != "" {
			return false
		}
		n.Prepared = nil
		if commit {
			n.ClusterID, n.InitialMembers = p.ClusterID, p.InitialMembers
		}
		ended = true
		return true
	})
	if err != nil {
		f.log.Error("failed to save the node identity", "err", err)
		return false
	}
	f.Gossip.announceSoon()
	return ended
}

// pollAttempt asks for the outcome of an attempt that another node coordinates. It asks the coordinator
// first, and then the other initial members.
func (f *Bootstrapper) pollAttempt(ctx context.Context, p *identity.BootstrapAttempt) {
	self := f.id.Get().ID
	for i, id := range p.InitialMembers {
		if id == self {
			continue
		}
		cctx, cancel := context.WithTimeout(ctx, bootstrapCallTimeout)
		status, err := statusCall.Send(cctx, rpc.To(f.caller, id), *p)
		cancel()
		if err != nil {
			continue
		}
		switch {
		case status == statusCommitted:
			f.endAttempt(p, true)
			return
		case status == statusAborted && i == 0:
			f.endAttempt(p, false)
			return
		}
	}
}

type attemptStatus uint8

const (
	statusAborted attemptStatus = iota
	statusPrepared
	statusCommitted
)

func (f *Bootstrapper) onStatus(_ context.Context, _ string, p identity.BootstrapAttempt) (attemptStatus, error) {
	self := f.id.Get()
	switch {
	case self.ClusterID == p.ClusterID:
		return statusCommitted, nil
	case self.Prepared != nil && self.Prepared.ClusterID == p.ClusterID:
		return statusPrepared, nil
	}
	return statusAborted, nil
}

func (f *Bootstrapper) onPrepare(_ context.Context, from string, p identity.BootstrapAttempt) (done struct{}, _ error) {
	self := f.id.Get()
	members, _ := f.Gossip.Members()
	switch {
	case p.InitialMembers[0] != from || !slices.Contains(p.InitialMembers, self.ID):
		return done, errors.New("this node is not part of the bootstrap attempt")
	case f.expectedNodes != len(p.InitialMembers):
		return done, fmt.Errorf("this node expects %d initial nodes, not %d", f.expectedNodes, len(p.InitialMembers))
	case self.ClusterID == "" && f.anyInCluster(members):
		return done, errors.New("this node has found an existing cluster")
	}
	var refusedErr error
	err := f.id.Update(func(n *identity.File) bool {
		switch {
		case n.ClusterID == p.ClusterID:
		case n.ClusterID != "":
			refusedErr = fmt.Errorf("this node belongs to cluster %s", n.ClusterID)
		case n.Prepared != nil && n.Prepared.ClusterID != p.ClusterID:
			refusedErr = errors.New("this node is part of another bootstrap attempt")
		case n.Prepared == nil:
			n.Prepared = &p
			return true
		}
		return false
	})
	return done, errors.Join(err, refusedErr)
}

func (f *Bootstrapper) onCommit(_ context.Context, from string, p identity.BootstrapAttempt) (done struct{}, _ error) {
	if p.InitialMembers[0] != from {
		return done, errors.New("only the coordinator commits")
	}
	f.endAttempt(&p, true)
	return done, nil
}

func attemptLayout(p *identity.BootstrapAttempt, c *fields.Codec) {
	c.Text(&p.ClusterID)
	c.Texts(&p.InitialMembers)
	c.Require(identity.ValidID(p.ClusterID))
	c.Require(len(p.InitialMembers) > 0 && len(p.InitialMembers) <= InitialMembersMax)

	previous := ""
	for _, id := range p.InitialMembers {
		c.Require(identity.ValidID(id) && id > previous)
		previous = id
	}
}
