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
	// firstRoundTimeout is how long a node that is a cluster by itself waits for what its join
	// list leads to, before it lets clients in.
	firstRoundTimeout = 2 * time.Second
	// foreignPeerRetry is how long an address of a stranger is left alone.
	foreignPeerRetry = 5 * time.Minute
)

// foreignPeer is who answers at an address and cannot become a member of this node's
// cluster: a node of another one, a copy of this node, or no node at all.
type foreignPeer struct {
	name        string // as the join list has it
	clusterID   string // of the other cluster
	copied      bool   // it has this node's identity
	description string // Config.Recognize's words
}

// Error implements error.
func (s *foreignPeer) Error() string {
	switch {
	case s.copied:
		return fmt.Sprintf("the node at %s has the same node ID as this node: the data directory was copied", s.name)
	case s.clusterID != "":
		return fmt.Sprintf("the node at %s belongs to another cluster, %s", s.name, s.clusterID)
	}
	return s.description
}

// joinError tells an operator what is wrong with joining s from a data folder, and what
// to do.
func (s *foreignPeer) joinError(dir string) error {
	switch {
	case s.copied:
		return fmt.Errorf("cannot join: %w; start with an empty data directory instead of %s", s, dir)
	case s.clusterID != "":
		return fmt.Errorf("cannot join the node at %s: the data directory %s belongs to another cluster; "+
			"start with an empty data directory to join, or omit --join to stay in the current cluster", s.name, dir)
	}
	return fmt.Errorf("cannot join: %w", s)
}

// asForeignPeer is the stranger that an error tells of, or nil.
func asForeignPeer(err error) *foreignPeer {
	var s *foreignPeer
	errors.As(err, &s)
	return s
}

// identifyService has Config.Recognize look at a name of the join list where nobody speaks as a
// node does. It is asked once: a node that hangs is no stranger, and would log that.
func (d *Discovery) identifyService(ctx context.Context, name string, err error) error {
	d.mu.Lock()
	asked := d.recognized[name] || !slices.Contains(d.names, name)
	d.recognized[name] = true
	d.mu.Unlock()
	if asked {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, recognizeTimeout)
	defer cancel()
	if what := d.recognize(ctx, name); what != "" {
		return &foreignPeer{name: name, description: what}
	}
	return err
}

// isBackingOff reports whether a stranger was found under a name not long ago.
func (d *Discovery) isBackingOff(name string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.failures[name]
	return asForeignPeer(f.err) != nil && time.Since(f.at) < foreignPeerRetry
}

// awaitFirstRound waits until every name has been tried, but not for ever: the others of a join
// list may be down.
func (d *Discovery) awaitFirstRound(ctx context.Context) {
	t := time.NewTimer(firstRoundTimeout)
	defer t.Stop()
	select {
	case <-d.Tried:
	case <-t.C:
	case <-ctx.Done():
	}
}

// checkJoinTargets is why the node must not go on with its join list. Who starts a node that is
// a cluster by itself with the address of another one believes in copies that there
// are not. A fresh node waits in vain if all that it can find are strangers. A member
// of a larger cluster is needed there, whoever has taken over an address.
func (d *Discovery) checkJoinTargets(self *identity.File) error {
	if self.Prepared != nil || self.ClusterID != "" && !self.Alone() {
		return nil
	}
	members, _ := d.gossip.Members()
	d.mu.Lock()
	defer d.mu.Unlock()
	var found *foreignPeer
	mayFindPeer := len(members) > 1
	for _, name := range d.names {
		f, missed := d.failures[name]
		if st := asForeignPeer(f.err); st != nil {
			found = st
		} else if missed {
			mayFindPeer = true
		}
	}
	if found == nil || self.ClusterID == "" && (mayFindPeer || !d.firstRoundDone()) {
		return nil
	}
	return found.joinError(d.gossip.id.Dir)
}

// firstRoundDone reports whether every name has been tried.
func (d *Discovery) firstRoundDone() bool {
	select {
	case <-d.Tried:
		return true
	default:
		return false
	}
}

// warnForeignPeers logs the strangers of the join list, unless the node ends because of them.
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
	for _, name := range d.names {
		f := d.failures[name]
		if st := asForeignPeer(f.err); st != nil && !f.logged {
			f.logged = true
			d.failures[name] = f
			d.log.Warn("ignoring a join address that does not belong to this cluster", "join", name, "err", st)
		}
	}
}
