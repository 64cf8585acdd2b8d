package stream

import (
	"warren/mq"
	"warren/mq/chunk"
)

// Rescue returns the command that appends the messages of a former primary's chunk at new offsets, reusing buf.
func Rescue(buf []byte, c chunk.Chunk) mq.Content {
	return append(beginCommand(buf, commandRescue), c...)
}

// appendRescued adds a chunk without a Bloom filter, which matches every reader's filter. The filter values
// themselves are not stored.
func (st *Stream) appendRescued(at LogEntry, c chunk.Chunk, fx *Effects) {
	st.skipTo(st.resumeOffset)
	h := c.Header()
	h.FilterBytes, h.TimeMs, h.Epoch = 0, at.NowMs, at.Term
	st.beginChunk(at, h, fx)
	w := &fx.Writes[st.openWrite]
	for _, e := range c.Entries() {
		r := chunk.Record{Data: e}
		if h.Kind == chunk.Content {
			r.Data = e.Data()
		}
		w.Records = append(w.Records, r)
	}
	st.nextOffset += uint64(h.Records)
	st.openIndex = 0 // closes the chunk
}
