package shard

import (
	"context"
	"slices"
	"sync"

	"warren/broker/route"
	"warren/broker/shard/handover"
	"warren/fsm/dependency"
	"warren/mq"
)

// storedForwarder is the handover.Node of a leader. It makes a parcel's arrival depend on its ticket in the source, and
// the removal from the source on that arrival; see dependencies.go. It keeps the order of the parcels, and runs without
// the shard's lock.
type storedForwarder struct {
	handover.Node
	d        *dependencies
	outgoing batchWorker[outgoingParcels]

	mu      sync.Mutex
	results map[mq.GroupID]*batchWorker[arrivedParcel] // by destination, so that none delays another
}

// outgoingParcels are the arguments of one Forward.
type outgoingParcels struct {
	parcels   []route.Parcel
	confirmer route.ParcelConfirmer
}

// sentParcels receives the results of outgoingParcels, without keeping their messages.
type sentParcels struct {
	f         *storedForwarder
	confirmer route.ParcelConfirmer
	source    []dependency.Need
}

type arrivedParcel struct {
	sent   *sentParcels
	result route.ParcelResult
}

func newStoredForwarder(d *dependencies) *storedForwarder {
	f := &storedForwarder{Node: d.host, d: d, results: map[mq.GroupID]*batchWorker[arrivedParcel]{}}
	f.outgoing.process = f.send
	return f
}

// Forward implements handover.Node.
func (f *storedForwarder) Forward(parcels []route.Parcel, to route.ParcelConfirmer) {
	if f.d.isEnabled() {
		f.outgoing.add(outgoingParcels{parcels, to})
	} else {
		f.Node.Forward(parcels, to)
	}
}

func (f *storedForwarder) send(batch []outgoingParcels) {
	var queues []mq.QueueID
	for _, out := range batch {
		for i := range out.parcels {
			p := &out.parcels[i]
			queues = append(append(queues, p.Queues()...), p.Source.Source())
		}
	}
	groups := f.awaitPlacement(queues)

	var source []dependency.Need
	if len(groups) > 0 {
		f.d.l.ifLeading(func() { source = f.d.asCause() })
	}
	if f.d.ctx.Err() != nil {
		return // the next leader sends them
	}

	for _, g := range groups {
		f.d.host.AnnounceNeeds(g, source)
	}
	for _, out := range batch {
		f.Node.Forward(out.parcels, &sentParcels{f: f, confirmer: out.confirmer, source: source})
	}
}

// ConfirmParcel implements route.ParcelConfirmer.
func (s *sentParcels) ConfirmParcel(r route.ParcelResult) {
	_, inMemory := r.Group.Local()
	if inMemory || !r.IsTaken() {
		s.confirmer.ConfirmParcel(r)
		return
	}
	f := s.f
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.results[r.Group] == nil {
		f.results[r.Group] = &batchWorker[arrivedParcel]{process: f.confirm}
	}
	f.results[r.Group].add(arrivedParcel{s, r})
}

func (f *storedForwarder) confirm(batch []arrivedParcel) {
	if f.d.ctx.Err() != nil {
		return
	}
	var queues []mq.QueueID
	var source dependency.Set // repeated for a destination whose leader has changed
	for _, x := range batch {
		queues = append(queues, x.result.Queues...)
		source.Add(x.sent.source...)
	}
	groups := f.awaitPlacement(queues)
	ctx, cancel := context.WithTimeout(f.d.ctx, storedTimeout)
	defer cancel()
	needs, _ := f.d.host.AskNeeds(ctx, groups, source.Needs) // the group may have just lost its majority
	f.d.l.ifLeading(func() { f.d.wanted.Add(needs...) })
	for _, x := range batch {
		x.sent.confirmer.ConfirmParcel(x.result)
	}
}

// awaitPlacement waits for the metadata that put durable queues into their groups. It returns those groups, without
// the leader's own.
func (f *storedForwarder) awaitPlacement(queues []mq.QueueID) (groups []mq.GroupID) {
	v, index := f.View(), uint64(0)
	slices.Sort(queues)
	for _, id := range slices.Compact(queues) {
		rec := v.QueueByID(id)
		if rec == nil || rec.Owner != 0 {
			continue
		}
		index = max(index, placementIndex(v, rec))
		if rec.Group != f.d.group && !slices.Contains(groups, rec.Group) {
			groups = append(groups, rec.Group)
		}
	}
	need := f.d.awaitMetadata(index)
	f.d.l.ifLeading(func() { f.d.wanted.Add(need) })
	return groups
}

// batchWorker processes items in order. Those that arrive during one call of process share the next.
type batchWorker[T any] struct {
	process func([]T)

	mu      sync.Mutex
	items   []T // limited by the Sender's messages in flight
	running bool
}

func (w *batchWorker[T]) add(item T) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.items = append(w.items, item)
	if !w.running {
		w.running = true
		go w.run() // ends when no item is left
	}
}

func (w *batchWorker[T]) run() {
	for batch := w.take(); len(batch) > 0; batch = w.take() {
		w.process(batch)
	}
}

func (w *batchWorker[T]) take() []T {
	w.mu.Lock()
	defer w.mu.Unlock()
	batch := w.items
	w.items, w.running = nil, len(batch) > 0
	return batch
}
