package shard

import (
	"cmp"
	"maps"
	"slices"

	"warren/broker/admin/trash"
	"warren/broker/peer"
	"warren/broker/stream/retention"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/mq"
)

// This file describes what the trash keeps of streams. The trash changes them by commands, as retention does.

// isStreamErased reports whether a stream's group must remove it. A true result is reliable even if the View is
// outdated, although a deleted stream can return; see meta.TrashRestoreStreams.
func isStreamErased(v *meta.View, id mq.QueueID) bool { return v.IsDeleted(id) && !v.KeepsStream(id) }

// appendStreamSets is appendSets for a stream.
func (c *core) appendStreamSets(sets []trash.Set, v *meta.View, id mq.QueueID, entry mq.TrashID) []trash.Set {
	if isStreamErased(v, id) {
		return sets
	}

	deletion := v.DeletionOf(id)
	wantsAll := entry == 0 || deletion != nil && deletion.ID == entry
	c.streams.Inspect(id, func(st *stream.Stream) {
		if st == nil {
			return
		}

		for _, set := range st.KeptSets() {
			if wantsAll || set.Entry == entry {
				size := measureKeptSegments(st, &set)
				sets = append(sets, trash.Set{
					Queue: id, Group: c.group, Trashing: set.Trashing, AtMs: set.AtMs, Size: size,
					IsUndoing: set.IsJoining, JoinedInto: set.Join.Into,
				})
			}
		}
		if deletion == nil || !wantsAll {
			return
		}

		if size := measureDeletedStream(st, v, deletion, id); size.Messages > 0 {
			sets = append(sets, trash.Set{Queue: id, Group: c.group, Size: size, JoinedInto: st.JoinedInto(deletion.ID)})
		}
	})
	return sets
}

// measureKeptSegments leaves out the messages that an undo has appended elsewhere. Their files remain until its end.
func measureKeptSegments(st *stream.Stream, set *stream.KeptSet) trash.Size {
	first := set.First()
	if set.IsJoining {
		first = max(first, set.Join.Next)
	}
	return trash.Size{Messages: st.MessagesBetween(first, set.End), BodyBytes: set.Bytes(), StoredBytes: set.Bytes()}
}

// measureDeletedStream is like measureKeptSegments.
func measureDeletedStream(st *stream.Stream, v *meta.View, deletion *meta.TrashEntry, id mq.QueueID) trash.Size {
	first := uint64(0)
	if into := deletion.Queue(id).Into; v.QueueByID(into) != nil {
		first = st.JoinedOffset(deletion.ID, into)
	}

	stats := st.Stats()
	return trash.Size{Messages: stats.MessagesFrom(first), BodyBytes: stats.Bytes, StoredBytes: stats.Bytes}
}

// serveStream responds to a request about a stream that is not a List.
func (tr *trashRequests) serveStream(a peer.Request, id mq.QueueID, r *trash.Request) {
	var report trash.Report
	switch r.Action {
	case trash.Recall:
		a.Fail(peer.ErrFrame)
		return
	case trash.Erase:
		report.Selected = tr.claimStreamErasure(id, r.Selection.Entry)
	}

	tr.streams.Inspect(id, func(st *stream.Stream) {
		report.Stream.Bytes = st.Stats().Bytes
		if st != nil && r.Action == trash.Inspect {
			inspectReturn(&report.Stream, st, r, tr.nowMs())
		}
	})
	trash.Respond(a, &report)
}

// claimStreamErasure returns the size of a set that the requester is about to erase by a command. Nodes with equal disks
// erase the same set, so only the first gets its size.
func (tr *trashRequests) claimStreamErasure(id mq.QueueID, entry mq.TrashID) trash.Size {
	maps.DeleteFunc(tr.erasing, func(e erasure, _ bool) bool { return tr.measureErasableSet(e).Messages == 0 })

	key := erasure{queue: id, entry: entry}
	if tr.erasing[key] {
		return trash.Size{}
	}
	tr.erasing[key] = true
	return tr.measureErasableSet(key)
}

func (c *core) measureErasableSet(e erasure) (size trash.Size) {
	c.streams.Inspect(e.queue, func(st *stream.Stream) {
		if st == nil {
			return
		}
		if set := st.KeptSet(e.entry); set != nil && !set.IsJoining {
			size = measureKeptSegments(st, set)
		}
	})
	return size
}

// keptStreamBytes is KeptBytes for a stream group.
func (c *core) keptStreamBytes(v *meta.View) (bytes int64) {
	c.streams.InspectAll(func(id mq.QueueID, st *stream.Stream) {
		for _, set := range st.KeptSets() {
			bytes += set.Bytes()
		}
		if v.KeepsStream(id) {
			bytes += st.Stats().Bytes
		}
	})
	return bytes
}

// keptOfStreams returns all that can give way in a stream group.
func (c *core) keptOfStreams(v *meta.View) (portions []trash.Portion) {
	c.streams.InspectAll(func(id mq.QueueID, st *stream.Stream) {
		for _, set := range st.KeptSets() {
			if !set.IsJoining {
				p := trash.Portion{Queue: id, Group: c.group, Cause: set.Cause, Age: set.AtMs, Size: measureKeptSegments(st, &set)}
				p.Selection.Entry = set.Entry
				portions = append(portions, p)
			}
		}

		if deletion := v.DeletionOf(id); v.KeepsStream(id) && !v.IsUndoing(deletion) {
			size := measureDeletedStream(st, v, deletion, id)
			portions = append(portions, trash.Portion{Queue: id, Group: c.group, Age: deletion.AtMs, Size: size})
		}
	})
	return slices.DeleteFunc(portions, func(p trash.Portion) bool { return p.StoredBytes == 0 })
}

// oldestKeptOfStreams is OldestKept for a stream group.
func (c *core) oldestKeptOfStreams(v *meta.View, order trash.Order, bytes int64) []trash.Portion {
	portions := slices.DeleteFunc(c.keptOfStreams(v), func(p trash.Portion) bool { return p.Age < order.SinceMs })
	for i := range portions {
		if portions[i].Age == order.LastMs {
			portions[i].Age = trash.AgeOfNewestLarge
		}
	}
	slices.SortStableFunc(portions, func(a, b trash.Portion) int { return cmp.Compare(a.Age, b.Age) })

	n := 0
	for ; n < len(portions) && bytes > 0; n++ {
		bytes -= portions[n].StoredBytes
	}
	return portions[:n]
}

// inspectReturn reports whether the selected messages can return to their offsets, and would stay.
func inspectReturn(report *trash.StreamReport, st *stream.Stream, r *trash.Request, nowMs int64) {
	set := st.KeptSet(r.Selection.Entry)
	if set == nil && r.Selection.Entry != queue.DeletionEntry {
		return
	}

	report.KeepsOffsets = set == nil || st.CanPutBack(set)
	if report.KeepsOffsets {
		settings := arguments.StreamSettings{MaxBytes: r.StreamMaxBytes, MaxAgeMs: r.StreamMaxAgeMs}
		report.Excess = retention.CountExcessAfterUndo(st, set, settings, nowMs)
		return
	}

	// Later sets may cover all that lies between the set and the stream.
	end := set.End
	for _, later := range st.KeptSets() {
		if later.First() != end {
			continue
		}

		end = later.End
		if st.Adjoins(&later) {
			report.LaterEntry = later.Entry
		}
	}
}
