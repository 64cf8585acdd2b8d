package links

import (
	"sync"
	"time"

	"warren/bridge"
	"warren/bridge/catalog"
	"warren/broker/standby"
	"warren/fsm/meta"
)

// Deriving the links from a View is expensive. To limit its CPU time, the next derivation is delayed by
// pauseFactor times the duration of the last one, within pauseMin and pauseMax.
const (
	pauseFactor = 20
	pauseMin    = 20 * time.Millisecond
	pauseMax    = time.Second
)

// linkSet holds the links of one View. It is immutable.
type linkSet struct {
	suspended bool // the cluster has links, but is passive or was promoted for a test

	view *meta.View
	// links are the links that the View defines.
	links map[meta.LinkID]*bridge.Link
	// deletedLinks holds the deleted links that still have a record in the metadata. Each is the last definition
	// that this node has seen, which may be out of date. See deletedLink.
	deletedLinks      map[meta.LinkID]*bridge.Link
	dependsOnTopology bool          // the links depend on queues, exchanges and bindings
	topologyDelay     time.Duration // delay before the next topology change is processed
}

// linkSetCache caches the newest linkSet.
type linkSetCache struct {
	derive func(*meta.View) []bridge.Link

	mu   sync.Mutex
	last *linkSet
}

// forView returns the links of v, or those of a newer View. It derives them only if their inputs have changed.
func (c *linkSetCache) forView(v *meta.View) *linkSet {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.last
	if old != nil && !v.IsNewerThan(old.view) {
		return old
	}
	c.last = &linkSet{view: v, topologyDelay: pauseMin}
	if !v.HasLinks() {
		return c.last
	}
	c.last.suspended = v.IsPassive() || standby.IsTest(v)
	if old == nil {
		old = &linkSet{}
	}
	if old.links == nil || old.isOutdated(v) {
		c.last.deriveLinks(c.derive)
	} else {
		c.last.links, c.last.dependsOnTopology = old.links, old.dependsOnTopology
		old = &linkSet{deletedLinks: old.deletedLinks} // no link was deleted
	}
	c.last.addDeleted(old.deletedLinks)
	c.last.addDeleted(old.links)
	return c.last
}

func (s *linkSet) isOutdated(v *meta.View) bool {
	rulesChanged, topologyChanged := meta.LinkChanges(s.view, v)
	return rulesChanged || topologyChanged && s.dependsOnTopology
}

func (s *linkSet) deriveLinks(derive func(*meta.View) []bridge.Link) {
	start := time.Now()
	all := derive(s.view)
	s.links = make(map[meta.LinkID]*bridge.Link, len(all))
	for i, l := range all {
		s.links[meta.LinkID{Kind: string(l.ID.Kind), VHost: l.ID.VHost, Name: l.ID.Name, Upstream: l.ID.Upstream}] = &all[i]
	}
	s.dependsOnTopology = catalog.DependsOnTopology(s.view)
	s.topologyDelay = min(max(pauseMin, pauseFactor*time.Since(start)), pauseMax)
}

// deletedLink returns the definition needed to clean up after a deleted link, or nil if it is unknown. It
// prefers the link's record in the metadata to the definition cached on this node.
func (s *linkSet) deletedLink(id meta.LinkID) *bridge.Link {
	if record := s.view.Link(id); record != nil && s.links[id] == nil {
		if link := catalog.CleanupLink(record); link != nil {
			return link
		}
	}
	return s.deletedLinks[id]
}

// addDeleted adds to s.deletedLinks the links in earlier that were deleted but still have a metadata record.
func (s *linkSet) addDeleted(earlier map[meta.LinkID]*bridge.Link) {
	for id, l := range earlier {
		if s.links[id] == nil && s.view.Link(id) != nil {
			if s.deletedLinks == nil {
				s.deletedLinks = map[meta.LinkID]*bridge.Link{}
			}
			s.deletedLinks[id] = l
		}
	}
}
