package stream

import (
	"fmt"
	"math"

	"warren/internal/fields"
	"warren/mq/chunk"
)

// A snapshot is its version and streamsLayout. Equal states have equal bytes on every replica.
const snapshotVersion = 3

// AppendTo appends the state.
func (s *State) AppendTo(dst []byte) []byte {
	return fields.Encode(append(dst, snapshotVersion), streamsLayout(&s.sortedStreams, snapshotVersion))
}

// Restore returns the state that AppendTo wrote.
func Restore(b []byte) (*State, error) {
	p := fields.Read(b)
	version := p.Byte()
	if version == 0 || version > snapshotVersion {
		return nil, fmt.Errorf("restore streams: the state has version %d, but this version of Warren reads only up to %d", version, snapshotVersion)
	}

	var streams []*Stream
	p.Decode(streamsLayout(&streams, version))

	s := New()
	for _, st := range streams {
		if s.byID[st.id] != nil {
			p.Fail()
		}
		st.bytes = bytesOf(st.segments)
		s.insert(st)
	}
	if err := p.Done(); err != nil {
		return nil, fmt.Errorf("restore streams: %w", err)
	}
	return s, nil
}

func streamsLayout(streams *[]*Stream, version byte) func(*fields.Codec) {
	layout := func(st *Stream, c *fields.Codec) {
		st.layout(c)
		if version < snapshotVersion {
			st.olderEndLayout(c, version)
			return
		}
		st.gapsLayout(c)
		st.trashLayout(c)
	}
	return func(c *fields.Codec) {
		c.List(streams, func(st **Stream, c *fields.Codec) { c.Target(st, layout) })
	}
}

func (st *Stream) layout(c *fields.Codec) {
	c.Uint(&st.id)
	st.config.layout(c)
	c.Uint(&st.nextOffset, &st.lastChunk)
	st.segmentsLayout(c, &st.segments, st.nextOffset)

	c.List(&st.marks, func(m *chunk.Mark, c *fields.Codec) {
		c.Uint(&m.Offset)
		c.Int(&m.TimeMs)
		c.UpTo(math.MaxInt64, &m.Position)
	})
	c.Require((len(st.marks) == 0) == (len(st.segments) == 0))

	st.importProgress.Layout(c)
	st.namesLayout(c)
}

// segmentsLayout lists segments in ascending order. All must begin before the offset end.
func (st *Stream) segmentsLayout(c *fields.Codec, segments *[]Segment, end uint64) {
	lowest := uint64(0)
	c.List(segments, func(s *Segment, c *fields.Codec) {
		c.Uint(&s.First, &s.Term, &s.Index)
		c.Int(&s.FirstMs, &s.LastMs)
		c.UpTo(math.MaxInt64, &s.End, &s.Bytes)
		c.Require(lowest <= s.First && s.First < end && s.End <= s.Bytes)

		lowest = s.First + 1
		if c.IsDecoding() {
			s.Stream = uint64(st.id.Source())
		}
	})
}
