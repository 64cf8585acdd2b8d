package shard

import (
	"slices"

	"warren/broker/admin/trash"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// listedSetsMax is about how many sets one response lists.
const listedSetsMax = 2048

// serveList responds with the sets in the trash, from a queue on.
func (tr *trashRequests) serveList(a peer.Request, r trash.Request) {
	v := tr.host.View()
	if !tr.isCurrent(v, &r) {
		a.TryAgain()
		return
	}

	ids := tr.state.Queues()
	start, _ := slices.BinarySearch(ids, a.Queue)

	var page trash.Page
	for _, id := range ids[start:] {
		if len(page.Sets) >= listedSetsMax {
			page.Next = id
			break
		}
		page.Sets = tr.appendSets(page.Sets, v, tr.state.Queue(id), r.Selection.Entry)
	}
	a.OK(trash.CallList, page)
}

// appendSets appends the sets of a queue that an entry needs, or all if that is 0. The entry of a deletion needs all
// sets of its queues.
func (c *core) appendSets(sets []trash.Set, v *meta.View, q *queue.Queue, entry mq.TrashID) []trash.Set {
	if c.streams != nil {
		return c.appendStreamSets(sets, v, q.ID(), entry)
	}

	deletion := c.deletionOf(v, q.ID())
	if deletion == nil && (!q.HasKept() || c.livesElsewhere(v, q.ID())) {
		return sets
	}

	wantsAll := entry == 0 || deletion != nil && deletion.ID == entry
	for set := range q.TrashedSets() {
		if set.Entry != queue.DeletionEntry && (wantsAll || set.Entry == entry) {
			sets = append(sets, c.describeSet(q, set))
		}
	}
	if deletion == nil || !wantsAll {
		return sets
	}

	if v.KeepsGivenUp() && q.HasHandovers() { // what they give up needs the record of the deletion
		sets = append(sets, trash.Set{Queue: q.ID(), Group: c.group, Trashing: queue.Trashing{Entry: trash.PendingEntry}})
	}

	deleted := trash.Set{Queue: q.ID(), Group: c.group}
	if set := q.TrashedSet(queue.DeletionEntry); set != nil {
		deleted = c.describeSet(q, set)
	}
	if !q.IsTrashed() { // its live messages are about to join the set
		weight, _, _ := c.bodies.Weight(uint64(q.ID()))
		deleted.Messages += q.Count()
		deleted.BodyBytes += weight
		deleted.StoredBytes += c.bodies.Bytes(uint64(q.ID()))
	}
	if deleted.Messages == 0 {
		return sets
	}
	return append(sets, deleted)
}

func (c *core) describeSet(q *queue.Queue, set *queue.TrashedSet) trash.Set {
	return trash.Set{
		Queue:     q.ID(),
		Group:     c.group,
		Trashing:  set.Trashing,
		AtMs:      set.AtMs,
		SinceMs:   set.SinceMs,
		Size:      c.measureKept(q.ID(), q.TrashedSeqs(set.Entry)),
		IsUndoing: q.IsUndoing(set.Entry),
	}
}

func (c *core) measureKept(id mq.QueueID, seqs queue.SeqSet) trash.Size {
	size := trash.Size{Messages: seqs.Count()}
	for first, last := range seqs.Runs() {
		storedBytes, bodyBytes := c.bodies.KeptSize(uint64(id), uint64(first), uint64(last))
		size.StoredBytes += storedBytes
		size.BodyBytes += bodyBytes
	}
	return size
}
