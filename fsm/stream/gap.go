package stream

import (
	"slices"

	"warren/internal/fields"
	"warren/mq"
)

// A lost primary may have assigned offsets that its standby has not seen, and a reader's offset does not say which
// cluster assigned it. The first message after a promotion therefore gets the time of that promotion in
// microseconds as its offset. The former primary cannot reach that, two promotions from one state get different
// offsets, and JavaScript's numbers still hold them exactly.
//
// The gap opens only with that message, which begins a segment. A reader beyond the end starts at the end, and a
// reader in a gap continues after it, so neither skips a new message.

const (
	// GapEndMin is the lowest offset that can follow a gap. No stream reaches it without a gap, so older
	// logs replay unchanged.
	GapEndMin = 100_000_000_000_000
	// fallbackGap is the size of a gap if the clock is behind the stream's offsets.
	fallbackGap = 1_000_000_000_000
)

// CanFollow reports whether a chunk may begin at offset first, if the previous one ends before next.
func CanFollow(next, first uint64) bool { return first == next || (first > next && first >= GapEndMin) }

// Fork makes a stream of a promoted standby continue after a gap.
func (s *State) Fork(at LogEntry, id mq.QueueID) {
	st := s.ensureStream(id)
	reached := max(st.nextOffset, st.resumeOffset, GapEndMin)
	st.resumeOffset = uint64(max(at.NowMs, 0)) * 1000
	if st.resumeOffset <= reached {
		st.resumeOffset = reached + fallbackGap
	}
}

// Gaps returns the stream's gaps, oldest first, including the one that the next message will open.
func (st *Stream) Gaps() []mq.StreamGap {
	gaps := st.openedGaps()
	if st.resumeOffset > st.nextOffset {
		gaps = append(gaps, mq.StreamGap{From: st.nextOffset, To: st.resumeOffset})
	}
	return gaps
}

func (st *Stream) openedGaps() (gaps []mq.StreamGap) {
	for g := st.lastGap; g != nil; g = g.Earlier {
		gaps = append(gaps, *g)
	}
	slices.Reverse(gaps)
	return gaps
}

// skipTo opens a gap if offset is beyond the next one. The caller then adds a chunk.
func (st *Stream) skipTo(offset uint64) {
	if offset > st.nextOffset {
		st.addGap(st.nextOffset, offset)
		st.nextOffset, st.openIndex = offset, 0
	}
}

func (st *Stream) addGap(from, to uint64) {
	st.lastGap = &mq.StreamGap{From: from, To: to, Earlier: st.lastGap}
}

func (st *Stream) endsInGap() bool { return st.lastGap != nil && st.lastGap.To == st.nextOffset }

func (st *Stream) hasGaps() bool { return st.lastGap != nil || st.resumeOffset != 0 }

func (st *Stream) gapsLayout(c *fields.Codec) {
	c.Uint(&st.resumeOffset)
	GapsLayout(&st.lastGap, c)
}

// GapsLayout lists a gap and the earlier ones.
func GapsLayout(last **mq.StreamGap, c *fields.Codec) {
	for link := last; ; link = &(*link).Earlier {
		c.Pointer(link, func(g *mq.StreamGap, c *fields.Codec) { c.Uint(&g.From, &g.To) })
		if *link == nil {
			return
		}
	}
}
