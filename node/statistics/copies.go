package statistics

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"warren/fsm/meta"
	"warren/internal/sortby"
	"warren/management/api"
	"warren/mq"
	"warren/node/peers"
)

const (
	timelinesCall = peers.Call[struct{}, []timelineInfo](peers.Timelines)
	changesCall   = peers.Call[changesRequest, changes](peers.TimelineChanges)

	// copiesMax limits the copies on one node. Each restart in the cluster adds one for a day.
	copiesMax = 128
	// copiesBytes limits the objects' samples in all copies. The copies of running nodes share the limits of
	// one Sampler, and the rest is for processes that have ended.
	copiesBytes = 24 << 20
	// copyDelay is the time after a tick by which the other nodes have usually recorded it.
	copyDelay = time.Second
	// copyTimeout limits the transfers from one node after a tick.
	copyTimeout = 10 * time.Second
)

// timelineInfo describes a timeline that a node has, as its own or as a copy.
type timelineInfo struct {
	ID   uint64 `json:"id"`
	Node string `json:"node"`
	Tick int64  `json:"t"`

	holder string // the node to fetch it from
}

// copySet holds the copies of other processes' timelines, including this node's earlier processes. It is safe
// for concurrent use.
type copySet struct {
	mu   sync.Mutex
	byID map[uint64]*timeline
	// discardedUntil is the latest tick of a copy that did not fit. Such copies are not fetched again.
	discardedUntil int64
}

func (cs *copySet) get(id uint64) *timeline {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.byID[id]
}

func (cs *copySet) list() []*timeline {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return slices.Collect(maps.Values(cs.byID))
}

func (cs *copySet) put(id uint64, t *timeline) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.byID == nil {
		cs.byID = map[uint64]*timeline{}
	}
	cs.byID[id] = t
}

func (cs *copySet) discard(x timelineInfo) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	delete(cs.byID, x.ID)
	cs.discardedUntil = max(cs.discardedUntil, x.Tick)
}

// choose returns the latest offer of each timeline that is worth keeping, the latest first, and discards the
// other copies. An offer without a holder is a local copy, and wins a tie.
func (cs *copySet) choose(offers []timelineInfo, ownID uint64, now int64) (wanted []timelineInfo) {
	sortby.Func(offers, func(a, b timelineInfo) int {
		return cmp.Or(cmp.Compare(b.Tick, a.Tick), cmp.Compare(a.ID, b.ID), cmp.Compare(a.holder, b.holder))
	})
	cs.mu.Lock()
	defer cs.mu.Unlock()
	oldest, isWanted := max(cs.discardedUntil, now-totalSpans[len(totalSpans)-1].keep), map[uint64]bool{}
	for _, x := range offers {
		if x.ID != ownID && !isWanted[x.ID] && x.Tick > oldest && x.Tick <= now+pruneTicks && len(wanted) < copiesMax {
			isWanted[x.ID], wanted = true, append(wanted, x)
		}
	}
	maps.DeleteFunc(cs.byID, func(id uint64, _ *timeline) bool { return !isWanted[id] })
	return wanted
}

// update fetches the changes that a copy lacks. It replaces a copy that is too old or incomplete. share is the
// number of copies among which the memory of one Sampler is divided.
func (cs *copySet) update(x timelineInfo, share int, fetch func(changesRequest) (changes, error)) error {
	t, since := cs.get(x.ID), int64(0)
	if t != nil {
		t.mu.Lock()
		if !t.totalsOnly && t.tick > x.Tick-objectTicks/2 {
			since = t.tick
		}
		t.mu.Unlock()
	}
	pages, err := peers.ReadPages(func(after uint64) ([]changes, uint64, error) {
		page, err := fetch(changesRequest{ID: x.ID, Since: since, After: after})
		return []changes{page}, page.Next, err
	})
	if err != nil {
		return err
	}
	if since == 0 {
		t = &timeline{node: x.Node}
		t.clear(x.ID, 0, share)
	}
	if err := t.apply(pages); err != nil {
		return err
	}
	cs.put(x.ID, t)
	return nil
}

// shrink discards the queues and exchanges of the copies that no longer advance, once their charts do not reach
// back that far or memory is short. If that is not enough, it discards whole copies. all lists the copies, the latest first.
func (cs *copySet) shrink(all []timelineInfo, now int64, v *meta.View) {
	bytes := 0
	for _, x := range all {
		t := cs.get(x.ID)
		if t == nil {
			continue
		}
		t.mu.Lock()
		if now%pruneTicks == 0 {
			t.pruneLengths(v)
		}
		if age := now - t.tick; !t.totalsOnly && (age > queueTicks || age > 2 && bytes+t.bytes() > copiesBytes) {
			t.totalsOnly = true
			t.removeObjects(func(k key) bool { return k.Kind != byte(api.ObjectVHost) })
			t.lengths = maps.Collect(maps.All(t.lengths)) // a map does not release memory when entries are deleted
			for _, st := range t.stores() {
				st.byKey = maps.Collect(maps.All(st.byKey))
			}
		}
		bytes += t.bytes()
		isExcess := t.totalsOnly && bytes > copiesBytes
		if t.mu.Unlock(); isExcess {
			cs.discard(x)
		}
	}
}

func (t *timeline) info() timelineInfo {
	t.mu.Lock()
	defer t.mu.Unlock()
	return timelineInfo{ID: t.id, Node: t.node, Tick: t.tick}
}

// timelines lists the node's own timeline, and then its copies.
func (s *Sampler) timelines() []timelineInfo {
	all := []timelineInfo{s.info()}
	for _, t := range s.copies.list() {
		all = append(all, t.info())
	}
	return all
}

func (h History) handleCopyRequests() {
	timelinesCall.Handle(h.Peers, func(context.Context, string, struct{}) ([]timelineInfo, error) { return h.Sampler.timelines(), nil })
	changesCall.Handle(h.Peers, func(_ context.Context, _ string, r changesRequest) (changes, error) {
		t := h.Sampler.copies.get(r.ID)
		if r.ID == h.Sampler.info().ID {
			t = &h.Sampler.timeline
		}
		if t == nil {
			return changes{}, mq.Errorf(mq.NotFound, "the samples were discarded")
		}
		return t.changesSince(r.Since, r.After), nil
	})
}

// CopySamples updates the copies of the other nodes' samples after every tick, until ctx is done. During its
// first tick it does so every copyDelay, so that a restarted node soon has the cluster's history.
func (h History) CopySamples(ctx context.Context) {
	const tick = tickSeconds * time.Second
	for start := time.Now(); ; {
		now := h.Sampler.now()
		wait := now.Add(-copyDelay).Truncate(tick).Add(tick + copyDelay).Sub(now)
		if time.Since(start) < tick {
			wait = copyDelay
		}
		select {
		case <-time.After(wait):
			h.updateCopies(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// updateCopies fetches each timeline that another node has in a later state. Nodes also pass on their copies,
// so the history survives a restart of every node in turn.
func (h History) updateCopies(ctx context.Context) {
	s, now := h.Sampler, h.Sampler.now().Unix()/tickSeconds
	local := s.timelines()
	offers := local[1:]
	listCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	peers.CallAll(h.Peers, func(peer string) ([]timelineInfo, error) {
		return timelinesCall.Send(listCtx, h.Peers, peer, struct{}{})
	}, func(peer string, remote []timelineInfo, _ error) {
		for _, x := range remote {
			x.holder = peer
			offers = append(offers, x)
		}
	})
	wanted, v := s.copies.choose(offers, local[0].ID, now), s.src.Broker.View()
	var fetches sync.WaitGroup
	byHolder := map[string][]timelineInfo{}
	for _, x := range wanted {
		if x.holder != "" {
			byHolder[x.holder] = append(byHolder[x.holder], x)
		}
	}
	for peer, all := range byHolder {
		fetches.Go(func() { h.fetchCopies(ctx, peer, all, max(1, len(v.Nodes())-1, len(h.Peers.Peers()))) })
	}
	fetches.Wait()
	s.copies.shrink(wanted, now, v)
}

func (h History) fetchCopies(ctx context.Context, peer string, all []timelineInfo, share int) {
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	for _, x := range all {
		err := h.Sampler.copies.update(x, share, func(r changesRequest) (changes, error) { return changesCall.Send(ctx, h.Peers, peer, r) })
		if err != nil {
			h.Peers.Log.Debug("failed to copy statistics from a peer", "peer", peer, "err", err)
			return
		}
	}
}

// copiedSamples returns a sample from each copy that reaches into the requested ranges, unless its process is
// among those that have responded.
func (s *Sampler) copiedSamples(request *trendsRequest, responded []nodeSample) (all []nodeSample) {
	from, wantsPast := firstTickOf(&request.Ranges)
	if !wantsPast {
		return nil
	}
	v := s.src.Broker.View()
	for _, t := range s.copies.list() {
		x := t.info()
		if x.Tick < from || slices.ContainsFunc(responded, func(r nodeSample) bool { return r.Coverage != nil && r.Coverage.Timeline == x.ID }) {
			continue
		}
		sample := nodeSample{node: x.Node, isCopy: true, Coverage: t.pastCoverage(&request.Ranges)}
		for _, ref := range request.Refs {
			sample.Trends = append(sample.Trends, t.pastTrends(v, ref, &request.Ranges))
		}
		all = append(all, sample)
	}
	return all
}

// pastTrends returns the history of an object in a copy, without current values.
func (t *timeline) pastTrends(v *meta.View, ref api.ObjectRef, r *api.Ranges) (all api.Trends) {
	k := keyOf(ref)
	t.mu.Lock()
	vhostRow, hasDetails := t.withLength(k, make([]int64, len(vhostNames))), !t.totalsOnly
	t.mu.Unlock()
	switch {
	case ref.Kind == api.ObjectCluster, ref.Kind == api.ObjectNode && ref.Name == t.node:
		all = t.totalTrends(ref.Kind, make([]int64, len(totalNames)), r)
	case ref.Kind == api.ObjectVHost:
		all = t.buildTrends(t.finderFor(k, 0, vhostRow, r.Idle || vhostRow[0]+vhostRow[1] > 0), vhostNames, vhostRow, r)
	case ref.Kind == api.ObjectExchange && hasDetails:
		row := make([]int64, len(exchangeNames))
		all = t.buildTrends(t.finderFor(k, 0, row, r.Idle), exchangeNames, row, r)
	case ref.Kind == api.ObjectQueue && hasDetails:
		if q := v.QueueByID(mq.QueueID(ref.ID)); q != nil {
			if all = t.formerLeaderTrends(q, r); q.IsStream() {
				all = all.Add(t.streamReadTrends(q.ID, &mq.MessageStats{}, &mq.MessageStats{}, r))
			}
		}
	}
	for name, trend := range all {
		all[name] = api.Trend{Past: trend.Past}
	}
	return all
}
