package stream

import (
	"fmt"
	"math"

	"warren/internal/fields"
	"warren/mq"
	"warren/mq/chunk"
)

// The snapshot format. Equal states have equal bytes on every replica. Times are varints, other numbers
// uvarints:
//
//	u8 version | streams, each: id | segment bytes | u8 filter bytes | next | last chunk
//	  | segments, each: first | term | index | first time | last time | end | bytes
//	  | marks, each: offset | time | position
//	  | imported: source | steps | next
//	  | publishers | offsets | Stream.appendGaps | Stream.appendTrash
const snapshotVersion = 3

// AppendTo appends the state.
func (s *State) AppendTo(dst []byte) []byte {
	dst = appendUints(append(dst, snapshotVersion), uint64(len(s.byID)))
	for _, st := range s.sortedStreams {
		dst = st.appendTrash(st.appendGaps(st.appendTo(dst)))
	}
	return dst
}

func (st *Stream) appendTo(dst []byte) []byte {
	dst = append(appendUints(dst, uint64(st.id), uint64(st.config.SegmentBytes)), st.config.FilterBytes)
	dst = appendSegments(appendUints(dst, st.nextOffset, st.lastChunk), st.segments)
	dst = appendUints(dst, uint64(len(st.marks)))
	for _, m := range st.marks {
		dst = appendUints(fields.AppendInt(appendUints(dst, m.Offset), m.TimeMs), uint64(m.Position))
	}
	dst = appendUints(dst, st.importProgress.Source, st.importProgress.Steps, st.importProgress.Next)
	return st.offsets.appendTo(st.publishers.appendTo(dst))
}

func appendSegments(dst []byte, segments []Segment) []byte {
	dst = appendUints(dst, uint64(len(segments)))
	for _, s := range segments {
		dst = fields.AppendInt(fields.AppendInt(appendUints(dst, s.First, s.Term, s.Index), s.FirstMs), s.LastMs)
		dst = appendUints(dst, uint64(s.End), uint64(s.Bytes))
	}
	return dst
}

func appendUints(dst []byte, values ...uint64) []byte {
	for _, v := range values {
		dst = fields.AppendUint(dst, v)
	}
	return dst
}

// Restore returns the state that AppendTo wrote.
func Restore(b []byte) (*State, error) {
	s, p := New(), fields.Read(b)
	version := p.Byte()
	if version == 0 || version > snapshotVersion {
		return nil, fmt.Errorf("restore streams: the state has version %d, but this version of Warren reads only up to %d", version, snapshotVersion)
	}
	for n := p.Count(); n > 0 && p.Err() == nil; n-- {
		st := &Stream{id: mq.QueueID(p.Uint()), config: readConfig(&p), nextOffset: p.Uint(), lastChunk: p.Uint()}
		st.restoreSegments(&p)
		st.importProgress = ImportProgress{Source: p.Uint(), Steps: p.Uint(), Next: p.Uint()}
		st.publishers.restore(&p)
		st.offsets.restore(&p)
		if version == snapshotVersion {
			st.restoreGaps(&p)
			st.restoreTrash(&p)
		} else {
			st.restoreOlderEnd(&p, version)
		}
		if s.byID[st.id] != nil {
			p.Fail()
		}
		s.insert(st)
	}
	if err := p.Done(); err != nil {
		return nil, fmt.Errorf("restore streams: %w", err)
	}
	return s, nil
}

func readSize(p *fields.Reader) int64 { return int64(p.UpTo(math.MaxInt64)) }

// readSegments reads the output of appendSegments. All must begin before the offset end.
func (st *Stream) readSegments(p *fields.Reader, end uint64) (segments []Segment) {
	for range p.Count() {
		id := chunk.SegmentID{Stream: uint64(st.id.Source()), First: p.Uint(), Term: p.Uint(), Index: p.Uint()}
		s := Segment{SegmentID: id, FirstMs: p.Int(), LastMs: p.Int(), End: readSize(p), Bytes: readSize(p)}
		if n := len(segments); n > 0 && segments[n-1].First >= s.First || s.First >= end || s.End > s.Bytes {
			p.Fail()
			return nil
		}
		segments = append(segments, s)
	}
	return segments
}

func (st *Stream) restoreSegments(p *fields.Reader) {
	st.segments = st.readSegments(p, st.nextOffset)
	st.bytes = bytesOf(st.segments)
	for range p.Count() {
		st.marks = append(st.marks, chunk.Mark{Offset: p.Uint(), TimeMs: p.Int(), Position: readSize(p)})
	}
	if (len(st.marks) == 0) != (len(st.segments) == 0) {
		p.Fail()
	}
}
