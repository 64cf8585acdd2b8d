package streamlog

import (
	"sort"

	"warren/mq/chunk"
)

// HeaderAt returns the header of the chunk that has an offset. ok is false if there is none.
func (x *Export) HeaderAt(s *Exported, offset uint64) (_ chunk.Header, ok bool, _ error) {
	after := sort.Search(len(s.segments), func(i int) bool { return s.segments[i].First > offset })
	if after == 0 || offset >= s.Next || s.lastGap.Skip(offset) != offset {
		return chunk.Header{}, false, nil
	}
	file := span{Segment: s.segments[after-1], folder: x.folder}
	if after == len(s.segments) {
		file.marks = s.marks
	}
	position, h, err := file.seek(Target{Offset: offset})
	switch {
	case position >= file.End: // the offset is in an earlier gap
		return h, false, nil
	case err != nil:
		return h, false, x.replica.classifyReadError(file, err)
	}
	return h, h.First <= offset, nil
}
