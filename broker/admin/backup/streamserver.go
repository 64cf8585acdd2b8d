package backup

import (
	"math"
	"sort"

	"warren/broker/peer"
	"warren/broker/stream/streamlog"
	"warren/internal/fields"
	"warren/mq"
)

// The capture of a stream group is created, renewed and released with peer.CallBackup, like any other
// capture. It is read with peer.CallStreamBackup requests, which may be repeated:
//
//	u8 operation | uvarint number of the capture | uvarint stream | uvarint position
//
// An empty response marks the end.
const (
	opStream = iota // returns the first stream at or after the ID: uvarint ID | uvarint first offset | uvarint next offset
	opChunks        // returns bytes of the stream's concatenated chunks, from the position on
	opNames         // returns the stream.Names whose index is the position
	opVerify        // reports that the chunk at the position is corrupt, so that the server checks its file
)

// NewStreamCapture returns the capture of a stream group. It takes ownership of streams.
func NewStreamCapture(index uint64, streams *streamlog.Export) *Capture {
	return &Capture{Index: index, streams: streams}
}

// ServeStreams responds to a peer.CallStreamBackup.
func (s *Server) ServeStreams(req peer.Request, p *fields.Reader) {
	op, number, id, position := p.Byte(), p.Uint(), mq.QueueID(p.Uint()), int64(p.UpTo(math.MaxInt64/2))
	if p.Err() != nil {
		req.Fail(peer.ErrFrame)
		return
	}
	held := s.renewCapture(number)
	if held == nil {
		req.Fail(errCaptureGone)
		return
	}
	go func() { // may block on disk I/O
		held.lock()
		defer held.unlock()
		if held.capture == nil || held.capture.streams == nil {
			req.Fail(errCaptureGone)
		} else if response, err := s.readStreams(held.capture.streams, op, id, position); err != nil {
			req.Fail(err)
		} else {
			req.OK(response)
		}
	}()
}

func (s *Server) readStreams(export *streamlog.Export, op byte, id mq.QueueID, position int64) ([]byte, error) {
	i := sort.Search(len(export.Streams), func(i int) bool { return export.Streams[i].ID >= id })
	if op == opStream && i == len(export.Streams) {
		return nil, nil
	}
	if i == len(export.Streams) || op != opStream && export.Streams[i].ID != id {
		return nil, peer.ErrFrame
	}
	switch st := &export.Streams[i]; op {
	case opStream:
		return fields.AppendUint(fields.AppendUint(fields.AppendUint(nil, uint64(st.ID)), st.First), st.Next), nil
	case opChunks:
		b := make([]byte, s.pageBytes)
		n, err := export.ReadAt(st, position, b)
		return b[:n], err
	case opNames:
		if position >= int64(len(st.Names)) {
			return nil, nil
		}
		return st.Names[position], nil
	case opVerify:
		return nil, export.Verify(st, position)
	}
	return nil, peer.ErrFrame
}
