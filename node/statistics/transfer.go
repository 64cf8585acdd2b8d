package statistics

import (
	"cmp"
	"hash/maphash"
	"slices"

	"warren/broker/shard"
	"warren/internal/fields"
	"warren/internal/sortby"
	"warren/management/api"
	"warren/node/peers"
)

// changesRequest requests what a timeline has recorded after the tick Since.
type changesRequest struct {
	ID    uint64 `json:"id"`
	Since int64  `json:"since,omitempty"`
	After uint64 `json:"after,omitempty"` // changes.Next of the previous page
}

// changes is one page of the response. The timeline may advance between pages, so later pages can have rows
// beyond the Tick of the first. They do no harm, because a series ignores the rows that it already has.
type changes struct {
	Tick          int64          `json:"t"`
	States        []clusterState `json:"s,omitempty"`
	CompleteSince []int64        `json:"c"` // of each store
	DeletedVHosts []string       `json:"d,omitempty"`
	TotalsOnly    bool           `json:"o,omitempty"`
	Entries       []byte         `json:"e,omitempty"`
	Next          uint64         `json:"n,omitempty"` // 0 on the last page
}

// An entry consists of one of these bytes, a key, and a length or a series.
const (
	entryLength     = iota
	entryNodeSeries // the key's ID is an index into timeline.nodeSeries
	entryStore      // plus an index into timeline.stores
)

// pageSeed orders the objects for paging.
var pageSeed = maphash.MakeSeed()

// changesSince returns one page of changes. Its size depends only on the objects that have changed.
func (t *timeline) changesSince(since int64, after uint64) changes {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := changes{Tick: t.tick, TotalsOnly: t.totalsOnly}
	for _, st := range t.stores() {
		c.CompleteSince = append(c.CompleteSince, st.completeSince)
	}
	if after == 0 {
		c.States = slices.Clone(t.states[indexAt(t.states, since)+1:])
		for vhost, tick := range t.deletedVHosts {
			if tick > since {
				c.DeletedVHosts = append(c.DeletedVHosts, vhost)
			}
		}
		all, _ := t.nodeSeries()
		for i, x := range all {
			if x.lastTick > since {
				c.Entries = x.appendTail(appendKey(c.Entries, entryNodeSeries, key{ID: uint64(i)}), since)
			}
		}
	}
	entries := t.changedEntries(since, after)
	for i, e := range entries {
		if i > 0 && len(c.Entries) > peers.PageBytesMax && e.position != entries[i-1].position {
			c.Next = entries[i-1].position
			break
		}
		if c.Entries = appendKey(c.Entries, e.kind, e.key); e.series != nil {
			c.Entries = e.series.appendTail(c.Entries, since)
		} else {
			c.Entries = fields.AppendUint(fields.AppendUint(c.Entries, t.lengths[e.key].Ready), t.lengths[e.key].Unacked)
		}
	}
	return c
}

type changedEntry struct {
	position uint64 // above 0
	kind     byte
	key      key
	series   *series // nil for a length
}

// changedEntries returns the changed series and lengths whose position is above after, in that order.
func (t *timeline) changedEntries(since int64, after uint64) (all []changedEntry) {
	add := func(kind byte, k key, x *series) {
		if position := maphash.Comparable(pageSeed, k) | 1; position > after {
			all = append(all, changedEntry{position, kind, k, x})
		}
	}
	for k, l := range t.lengths {
		if l.tick > since {
			add(entryLength, k, nil)
		}
	}
	for i, st := range t.stores() {
		for k, x := range st.byKey {
			if x.lastTick > since && copiedNames(k.Kind) != nil {
				add(entryStore+byte(i), k, x)
			}
		}
	}
	sortby.Func(all, func(a, b changedEntry) int { return cmp.Compare(a.position, b.position) })
	return all
}

// copiedNames returns the metrics of a kind of object, or nil if it is not copied. Connections and channels end
// with their node.
func copiedNames(kind byte) []string {
	switch api.ObjectKind(kind) {
	case api.ObjectQueue:
		return queueNames
	case api.ObjectExchange:
		return exchangeNames
	case api.ObjectVHost:
		return vhostNames
	case objectStreamReads:
		return streamReadNames
	}
	return nil
}

func appendKey(b []byte, entry byte, k key) []byte {
	return fields.AppendString(fields.AppendString(fields.AppendUint(append(b, entry, k.Kind), k.ID), k.VHost), k.Name)
}

// apply adds all pages of one response to a copy. It skips the entries that only a newer version knows.
func (t *timeline) apply(pages []changes) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	first, since, stores := &pages[0], t.tick, t.stores()
	deleted := map[string]bool{}
	for _, vhost := range first.DeletedVHosts {
		deleted[vhost], t.deletedVHosts[vhost] = true, first.Tick
	}
	t.removeVHosts(deleted)
	for _, page := range pages {
		if len(page.CompleteSince) < len(stores) {
			return peers.ErrMalformed
		}
		for i, st := range stores {
			if page.CompleteSince[i] > max(since, st.completeSince) { // the owner has dropped changes, so a series may be stale
				clear(st.byKey)
				st.bytes = 0
			}
			st.completeSince = max(st.completeSince, page.CompleteSince[i])
		}
		t.totalsOnly = t.totalsOnly || page.TotalsOnly
	}
	for _, page := range pages {
		if err := t.applyEntries(page.Entries, first.Tick); err != nil {
			return err
		}
	}
	t.tick, t.states = first.Tick, append(t.states, first.States...)
	t.states = slices.Delete(t.states, 0, max(0, len(t.states)-statesMax))
	for _, state := range first.States {
		for _, g := range state.Led {
			t.led[g] = true
		}
	}
	if t.tick/pruneTicks != since/pruneTicks {
		for _, st := range stores {
			st.prune(t.tick)
		}
	}
	return nil
}

func (t *timeline) applyEntries(b []byte, tick int64) error {
	stores := t.stores()
	nodeSeries, keep := t.nodeSeries()
	p := fields.Read(b)
	for p.More() {
		entry, k := p.Byte(), key{Kind: p.Byte(), ID: p.Uint(), VHost: p.Text(), Name: p.Text()}
		if entry == entryLength {
			t.lengths[k] = length{shard.Depth{Ready: p.Uint(), Unacked: p.Uint()}, tick}
			continue
		}
		tail := p.Bytes()
		var err error
		switch i, width := int(entry)-entryStore, len(copiedNames(k.Kind)); {
		case entry == entryNodeSeries && k.ID < uint64(len(nodeSeries)):
			x := nodeSeries[k.ID]
			if width = len(totalNames); x == &t.metadataIndexes {
				width = 1
			}
			err = x.addTail(tail, width)
			x.trim(tick - keep[k.ID])
		case i >= 0 && i < len(stores) && width > 0:
			err = stores[i].addTail(k, tick, tail, width)
		}
		if err != nil {
			return err
		}
	}
	return p.Err()
}
