package mq

// StreamGap is a range of offsets that no message has, because the stream's cluster was promoted there. It is
// immutable, and also stands for the list of all earlier gaps. nil is the empty list.
type StreamGap struct {
	From    uint64     `json:"from"`
	To      uint64     `json:"to"` // the offset of the first message after the gap
	Earlier *StreamGap `json:"earlier,omitempty"`
}

// Skip returns the end of the gap that contains offset, or offset if there is none.
func (g *StreamGap) Skip(offset uint64) uint64 {
	for ; g != nil; g = g.Earlier {
		if g.From <= offset && offset < g.To {
			return g.To
		}
	}
	return offset
}

// MessagesFrom returns the number of retained messages at and after an offset.
func (s StreamStats) MessagesFrom(offset uint64) uint64 {
	offset = min(max(offset, s.First), s.Next)
	n := s.Next - offset
	for g := s.LastGap; g != nil && g.To > offset; g = g.Earlier {
		n -= g.To - max(g.From, offset)
	}
	return n
}

// OffsetOfLast returns the offset from which the stream has n messages, or First if it has fewer.
func (s StreamStats) OffsetOfLast(n uint64) uint64 {
	end := s.Next
	for g := s.LastGap; g != nil && end-g.To < n; g = g.Earlier {
		n -= end - g.To
		end = g.From
	}
	return max(s.First, end-min(end, n))
}
