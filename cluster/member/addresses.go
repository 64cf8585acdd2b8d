package member

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"warren/cluster/await"
	"warren/cluster/identity"
	"warren/cluster/port"
)

// saveEvery bounds how often a new address is written to node.json.
const saveEvery = 500 * time.Millisecond

// hintsMax limits the number of addresses that are tried for one node.
const hintsMax = 4

// Addresses tracks the addresses of nodes. An address is confirmed if it comes from a successful connection
// or a hello, and is a hint if it comes from gossip or node.json. Gossip lags when a node returns at another
// address, so a hint is added after a confirmed address and never replaces it.
type Addresses struct {
	id         *identity.Identity
	log        *slog.Logger
	dirty      chan struct{} // cap 1: node.json is out of date
	newAddress chan struct{} // cap 1: there is an untried address

	mu        sync.Mutex
	addrs     map[string][]string // by id, the most likely address first
	forgotten map[string]bool     // permanently removed; never learned again
}

// NewAddresses returns a table initialized from node.json.
func NewAddresses(id *identity.Identity, log *slog.Logger) *Addresses {
	b := &Addresses{id: id, log: log, dirty: make(chan struct{}, 1),
		newAddress: make(chan struct{}, 1), addrs: map[string][]string{}, forgotten: map[string]bool{}}
	for id, addr := range id.Get().Members {
		b.addrs[id] = []string{addr}
	}
	return b
}

// Confirm records a node's verified address, and reports whether that changed anything.
func (a *Addresses) Confirm(id, addr string) bool {
	return a.updateAddrs(id, addr, func(old []string) []string {
		if len(old) > 0 && old[0] == addr {
			return old
		}
		return []string{addr}
	})
}

// Hint records an unverified address of a node, and reports whether it is new.
func (a *Addresses) Hint(id, addr string) bool {
	return a.updateAddrs(id, addr, func(old []string) []string {
		if slices.Contains(old, addr) {
			return old
		}
		if len(old) == hintsMax {
			old = slices.Delete(slices.Clone(old), 1, 2)
		}
		return append(slices.Clone(old), addr)
	})
}

func (a *Addresses) updateAddrs(id, addr string, change func(old []string) []string) bool {
	if _, _, err := net.SplitHostPort(addr); err != nil || len(addr) > port.AddrBytesMax {
		return false
	}
	a.mu.Lock()
	old := a.addrs[id]
	next := change(old)
	changed := !a.forgotten[id] && !slices.Equal(old, next)
	if changed {
		a.addrs[id] = next
	}
	a.mu.Unlock()
	if changed {
		a.MarkDirty()
		select {
		case a.newAddress <- struct{}{}:
		default:
		}
	}
	return changed
}

// Forget drops a node that was removed from the cluster.
func (a *Addresses) Forget(id string) {
	a.mu.Lock()
	delete(a.addrs, id)
	a.forgotten[id] = true
	a.mu.Unlock()
	a.MarkDirty()
}

// MarkDirty makes Run check whether node.json is out of date.
func (a *Addresses) MarkDirty() {
	select {
	case a.dirty <- struct{}{}:
	default:
	}
}

// IsForgotten reports whether a node was removed from the cluster.
func (a *Addresses) IsForgotten(id string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.forgotten[id]
}

// Find returns a node's addresses, the most likely first.
func (a *Addresses) Find(id string) []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.addrs[id]
}

// All returns the addresses of all known nodes.
func (a *Addresses) All() map[string][]string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.addrs)
}

// Run saves the addresses of the cluster's members when they change, until ctx is done.
func (a *Addresses) Run(ctx context.Context, isMember func(id string) bool) {
	for {
		select {
		case <-a.dirty:
		case <-ctx.Done():
			return
		}
		var ids []string
		for id := range a.All() {
			if isMember(id) {
				ids = append(ids, id)
			}
		}
		if err := a.save(ids); err != nil {
			a.log.Error("failed to save the addresses of the cluster members", "err", err)
		}
		await.For(ctx, saveEvery)
	}
}

// SaveMember durably adds a member to node.json. It does nothing if the member has no known address.
func (a *Addresses) SaveMember(id string) error {
	if _, saved := a.id.Get().Members[id]; saved {
		return nil
	}
	return a.save([]string{id})
}

// save adds members to node.json, updates the addresses there, and removes the forgotten nodes.
func (a *Addresses) save(members []string) error {
	return a.id.Update(func(f *identity.File) bool {
		addrByID := map[string]string{}
		for _, id := range slices.AppendSeq(members, maps.Keys(f.Members)) {
			if addrs := a.Find(id); len(addrs) > 0 {
				addrByID[id] = addrs[0]
			}
		}
		if f.ClusterID == "" || maps.Equal(f.Members, addrByID) {
			return false
		}
		f.Members = addrByID
		return true
	})
}
