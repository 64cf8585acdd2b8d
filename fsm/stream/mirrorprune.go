package stream

import "warren/fsm/queue"

// Prune removes the segments of a standby that the primary's retention has removed. It also adopts the primary's
// segment size, because larger segments would outlast those of the primary.
func (s *State) Prune(x queue.PrunedStream, fx *Effects) {
	head, ok := readMirrorHead(x.Command)
	if !ok {
		return
	}
	st := s.ensureStream(x.ID)
	st.config = head.config
	if staged := s.Stream(stagingID(x.ID)); staged != nil {
		staged.trim(head.first, fx)
		if staged.nextOffset <= head.first {
			s.DropStaged(x.ID, fx)
		}
	}
	if !x.Committed {
		return
	}
	st.trim(head.first, fx)
	if st.nextOffset <= head.first {
		s.removeSegments(st.segments, fx)
		st.segments, st.marks, st.bytes = nil, nil, 0
		// A stream without segments must be at offset 0. After a promotion, it still repeats no offset.
		st.resumeOffset = max(st.resumeOffset, st.nextOffset)
		st.nextOffset, st.lastChunk, st.lastGap = 0, 0, nil
	}
}
