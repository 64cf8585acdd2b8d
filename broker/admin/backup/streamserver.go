package backup

import (
	"cmp"
	"slices"

	"warren/broker/peer"
	"warren/broker/stream/streamlog"
	"warren/internal/remote"
	"warren/mq"
)

// NewStreamCapture returns the capture of a stream group. It takes ownership of streams.
func NewStreamCapture(index uint64, streams *streamlog.Export) *Capture {
	return &Capture{Index: index, streams: streams}
}

// addForStreams adds a handler that reads the capture of a stream group.
func (s *Server) addForStreams[R any](t *peer.Handlers, call remote.Call[streamQuery, R], read func(*streamlog.Export, streamQuery) (R, error)) {
	t.Add(call, func(req peer.Request, q streamQuery) {
		s.withCapture(req, q.capture, func(held *heldCapture) error {
			if held.capture.streams == nil {
				return errCaptureGone
			}

			response, err := read(held.capture.streams, q)
			req.Respond(call, response, err)
			return nil
		})
	})
}

// findStream returns the first stream from an ID on, or nil, and whether it has that ID.
func findStream(export *streamlog.Export, id mq.QueueID) (_ *streamlog.Exported, isExact bool) {
	i, isExact := slices.BinarySearchFunc(export.Streams, id, func(st streamlog.Exported, id mq.QueueID) int { return cmp.Compare(st.ID, id) })
	if i == len(export.Streams) {
		return nil, false
	}
	return &export.Streams[i], isExact
}

func nextStream(export *streamlog.Export, q streamQuery) (*streamSpan, error) {
	st, _ := findStream(export, q.stream)
	if st == nil {
		return nil, nil
	}
	return &streamSpan{id: st.ID, first: st.First, next: st.Next}, nil
}

func (s *Server) readChunks(export *streamlog.Export, q streamQuery) ([]byte, error) {
	st, ok := findStream(export, q.stream)
	if !ok {
		return nil, peer.ErrFrame
	}

	b := make([]byte, s.pageBytes)
	n, err := export.ReadAt(st, q.position, b)
	return b[:n], err
}

func readNames(export *streamlog.Export, q streamQuery) ([]byte, error) {
	switch st, ok := findStream(export, q.stream); {
	case !ok:
		return nil, peer.ErrFrame
	case q.position >= int64(len(st.Names)):
		return nil, nil
	default:
		return st.Names[q.position], nil
	}
}

func verifyChunk(export *streamlog.Export, q streamQuery) (struct{}, error) {
	st, ok := findStream(export, q.stream)
	if !ok {
		return struct{}{}, peer.ErrFrame
	}
	return struct{}{}, export.Verify(st, q.position)
}
