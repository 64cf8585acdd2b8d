package member

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"warren/cluster/identity"
)

const (
	tryAddrTimeout   = 3 * time.Second
	recognizeTimeout = time.Second
	// firstRoundTimeout is how long a standalone node waits for the results of its join list before it admits
	// clients.
	firstRoundTimeout = 2 * time.Second
	// foreignPeerRetry is how long the address of a foreignPeer is not tried again.
	foreignPeerRetry = 5 * time.Minute
)

// foreignPeer is the error for a peer that cannot become a member of this node's cluster: a node of another
// cluster, a copy of this node, or another service.
type foreignPeer struct {
	name        string // as written in the join list
	clusterID   string // of the other cluster
	isCopy      bool   // it has this node's identity
	description string // from Config.Recognize
}

func (s *foreignPeer) Error() string {
	switch {
	case s.isCopy:
		return fmt.Sprintf("the node at %s has the same node ID as this node: the data directory was copied", s.name)
	case s.clusterID != "":
		return fmt.Sprintf("the node at %s belongs to another cluster, %s", s.name, s.clusterID)
	}
	return s.description
}

// joinError returns the error for the operator, with a remedy for the data directory dir.
func (s *foreignPeer) joinError(dir string) error {
	switch {
	case s.isCopy:
		return fmt.Errorf("cannot join: %w; start with an empty data directory instead of %s", s, dir)
	case s.clusterID != "":
		return fmt.Errorf("cannot join the node at %s: the data directory %s belongs to another cluster; "+
			"to keep its data, omit --join and let the other nodes join this one; to discard it and join them, start with an empty data directory", s.name, dir)
	}
	return fmt.Errorf("cannot join: %w", s)
}

// asForeignPeer returns the foreignPeer in err's tree, or nil.
func asForeignPeer(err error) *foreignPeer {
	var s *foreignPeer
	errors.As(err, &s)
	return s
}

// identifyService calls Config.Recognize for a join address that does not speak the cluster protocol. It does
// so only once per name: the peer may be a hung node, which would log each probe.
func (d *Discovery) identifyService(ctx context.Context, name string, err error) error {
	d.mu.Lock()
	skip := d.recognized[name] || !slices.Contains(d.joinList, name)
	d.recognized[name] = true
	d.mu.Unlock()
	if skip {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, recognizeTimeout)
	defer cancel()
	if description := d.recognize(ctx, name); description != "" {
		return &foreignPeer{name: name, description: description}
	}
	return err
}

// isBackingOff reports whether a foreignPeer was recently found at name.
func (d *Discovery) isBackingOff(name string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.failures[name]
	return asForeignPeer(f.err) != nil && time.Since(f.at) < foreignPeerRetry
}

// awaitFirstRound waits until every name has been tried, with a timeout, because the other nodes may be down.
func (d *Discovery) awaitFirstRound(ctx context.Context) {
	t := time.NewTimer(firstRoundTimeout)
	defer t.Stop()
	select {
	case <-d.FirstRoundDone:
	case <-t.C:
	case <-ctx.Done():
	}
}

// checkJoinTargets returns an error if the node must not continue with its join list. A standalone node whose
// join list names another cluster fails, because its operator expects replication that would not happen. A
// new node fails if it can find only foreign peers. A member of a larger cluster never fails, because its
// cluster needs it even if a join address was reassigned.
func (d *Discovery) checkJoinTargets(self *identity.File) error {
	if self.Prepared != nil || self.ClusterID != "" && !self.IsStandalone() {
		return nil
	}
	members, _ := d.gossip.Members()
	d.mu.Lock()
	defer d.mu.Unlock()
	var foreign *foreignPeer
	mayFindPeer := len(members) > 1
	for _, name := range d.joinList {
		f, failed := d.failures[name]
		if peer := asForeignPeer(f.err); peer != nil {
			foreign = peer
		} else if failed {
			mayFindPeer = true
		}
	}
	if foreign == nil || self.ClusterID == "" && (mayFindPeer || !d.firstRoundDone()) {
		return nil
	}
	return foreign.joinError(d.gossip.id.Dir)
}

func (d *Discovery) firstRoundDone() bool {
	select {
	case <-d.FirstRoundDone:
		return true
	default:
		return false
	}
}

// warnForeignPeers logs the foreign peers in the join list, unless the node is about to exit because of them.
func (d *Discovery) warnForeignPeers() {
	select {
	case <-d.formed:
	default:
		if d.checkJoinTargets(d.gossip.id.Get()) != nil {
			return
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, name := range d.joinList {
		f := d.failures[name]
		if peer := asForeignPeer(f.err); peer != nil && !f.logged {
			f.logged = true
			d.failures[name] = f
			d.log.Warn("ignoring a join address that does not belong to this cluster", "join", name, "err", peer)
		}
	}
}
