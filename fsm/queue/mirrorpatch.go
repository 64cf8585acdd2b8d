package queue

import (
	"bytes"
	"maps"
	"slices"

	"warren/fsm/delta"
	"warren/internal/cow"
	"warren/internal/fields"
	"warren/mq"
)

// Both clusters keep the bytes of each large image of the last committed round, and the
// next image travels as a delta. That covers every list in an image, whatever its encoding. The index of a
// compacted queue can be too large to encode in each round, so its changed entries follow the delta.
//
// Both parts have a checksum of their result, and are applied when they arrive. A wrong base therefore fails the
// round before it can be committed.

// keptBytesMin is the size from which an image is kept as a base.
const keptBytesMin = 512

// Baseline holds the large images that a standby has after a round. It is immutable, and its zero value is empty.
type Baseline struct{ images map[mq.QueueID]queueImage }

// EncodeChanges is like Encode, for a standby that has base. It also returns the standby's next baseline, and the
// size of the records once their deltas are applied.
func (im *Images) EncodeChanges(base Baseline) (records []byte, next Baseline, expandedBytes int) {
	next.images = map[mq.QueueID]queueImage{}
	if !im.complete {
		maps.Copy(next.images, base.images)
	}
	for _, id := range im.deleted {
		delete(next.images, id)
	}
	records = im.records
	savedBytes := 0
	for _, q := range im.queues {
		if q.index == nil && len(q.payload) < keptBytesMin {
			delete(next.images, q.id)
			records = appendRecord(records, recordQueue, q.payload, 0)
			continue
		}
		if q.index != nil {
			q.payload, _ = newIndex().appendTo(q.payload)
		}
		old := base.images[q.id]
		d := delta.Append(nil, old.payload, q.payload)
		records = appendRecord(records, recordPatch, q.index.appendChanges(fields.AppendBytes(fields.AppendUint(nil, uint64(q.id)), d), old.index), 0)
		next.images[q.id] = q
		savedBytes += len(q.payload) - len(d)
	}
	return records, next, len(records) + savedBytes
}

// addPatch stages the payload of a recordPatch as a recordPatched, and reports whether it has a valid result.
func (s *State) addPatch(p *fields.Reader) bool {
	m := s.mirror
	base := m.bases[mq.QueueID(p.Uint())]
	payload, ok := delta.Apply(base, p.Bytes(), recordBytesMax)
	if !ok {
		return false
	}
	restBytes := len(payload) + len(p.Rest())
	images := appendRecord(m.images, recordPatched, fields.AppendUint(nil, uint64(len(payload))), restBytes)
	images = append(append(slices.Grow(images, restBytes), payload...), p.Rest()...)
	x, ok := parseImage(images[len(m.images):])
	if !ok || !s.acceptImage(&x) {
		return false
	}
	m.images = images
	return true
}

// decodeImage returns the queue that an image would install, or nil if the image is malformed or needs another index.
func (s *State) decodeImage(x *image) *Queue {
	q := x.decodeQueue()
	if x.base == nil || !q.isCompacted() {
		return q
	}
	if !q.restoreIndexChanges(s.Queue(x.id).Index(), x.indexChanges) {
		return nil
	}
	return q
}

// appendChanges appends what turns old into x, in time proportional to the changes. Either may be nil.
//
//	bool has base | uvarint garbage | uvarint sum | { false | removed key, or: true | Entry.appendRecord }
func (x *Index) appendChanges(dst []byte, old *Index) []byte {
	if x == nil {
		return dst
	}
	dst = fields.AppendUint(fields.AppendUint(fields.AppendBool(dst, old != nil), x.garbage), x.sum)
	if old == nil {
		old = newIndex()
	}
	for e, added := range cow.Of(&x.byKey).ChangesFunc(cow.Of(&old.byKey), func(a, b *Entry) bool { return a == b }) {
		switch {
		case added:
			dst = e.appendRecord(fields.AppendBool(dst, true))
		case x.find(e.Key) == nil:
			dst = fields.AppendString(fields.AppendBool(dst, false), e.Key)
		}
	}
	return dst
}

// restoreIndexChanges gives q the index that results from the output of appendChanges. It does not change old.
func (q *Queue) restoreIndexChanges(old *Index, changes []byte) (ok bool) {
	p, x := fields.Read(changes), newIndex()
	hasBase := p.Bool()
	if hasBase && old != nil {
		x = old.Clone()
		x.edit = new(cow.Edit)
	}
	x.garbage = p.Uint()
	sum := p.Uint()
	for p.More() {
		if !p.Bool() {
			removed := x.find(p.Text())
			if removed == nil {
				return false
			}
			x.replace(removed, nil)
			continue
		}
		e := ReadEntry(&p)
		e.seq = mq.Seq(p.Uint())
		if e.seq != 0 && !q.Live(e.seq) {
			return false
		}
		x.replace(x.find(e.Key), &e)
	}
	q.extra.index = x
	return p.Err() == nil && x.sum == sum && q.hasConsistentIndex()
}

// setBase keeps a copy of the base of a queue's next patch, or none if base is nil.
func (m *mirror) setBase(id mq.QueueID, base []byte) {
	if base == nil {
		delete(m.bases, id)
		return
	}
	if m.bases == nil {
		m.bases = map[mq.QueueID][]byte{}
	}
	m.bases[id] = bytes.Clone(base)
}

// appendBases appends to a snapshot, if there is a mirror: uvarint n, each: uvarint queue | bytes base
func (m *mirror) appendBases(dst []byte) []byte {
	if m == nil {
		return dst
	}
	dst = fields.AppendUint(dst, uint64(len(m.bases)))
	for _, id := range slices.Sorted(maps.Keys(m.bases)) {
		dst = fields.AppendBytes(fields.AppendUint(dst, uint64(id)), m.bases[id])
	}
	return dst
}

// restoreBases reads the output of appendBases. It returns nil if b is malformed.
func (m *mirror) restoreBases(b []byte) []byte {
	if m == nil {
		return b
	}
	p := fields.Read(b)
	for range p.Count() {
		m.setBase(mq.QueueID(p.Uint()), p.Bytes())
	}
	return p.Rest()
}
