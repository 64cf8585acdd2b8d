package standby

import (
	"bufio"
	"context"
	"errors"
	"io"
	"iter"
	"sort"

	"warren/broker/stream/streamlog"
	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/mq/chunk"
)

// chunks is Capture.messages for a stream group. Each chunk travels as the command that stages it.
func (c *Capture) chunks(ctx context.Context, wants []queue.Want) (_ iter.Seq2[[]byte, error], bytes int64, _ error) {
	if err := c.Streams.Await(ctx); err != nil {
		return nil, 0, err
	}
	var readers []*streamReader
	for _, w := range wants {
		all := c.Streams.Streams
		i := sort.Search(len(all), func(i int) bool { return all[i].ID >= w.Queue })
		if i == len(all) || all[i].ID != w.Queue {
			return nil, 0, errors.New("a stream was deleted during the round")
		}
		start, end, err := c.Streams.Span(&all[i], w.From)
		if c.detached && errors.Is(err, streamlog.ErrSeek) {
			continue
		}
		if err != nil {
			return nil, 0, err
		}
		readers = append(readers, &streamReader{export: c.Streams, stream: &all[i], position: start, end: end})
		bytes += end - start
	}
	return func(yield pieceFunc) {
		for _, r := range readers {
			if !r.yieldChunks(yield) {
				return
			}
		}
	}, bytes, nil
}

// streamReader reads a stream's chunks between two positions.
type streamReader struct {
	export        *streamlog.Export
	stream        *streamlog.Exported
	position, end int64
	removed       bool // retention has removed a file that the capture no longer pins
}

// Read implements io.Reader.
func (r *streamReader) Read(b []byte) (int, error) {
	if r.position >= r.end {
		return 0, io.EOF
	}
	n, err := r.export.ReadAt(r.stream, r.position, b)
	r.position += int64(n)
	r.removed = errors.Is(err, streamlog.ErrSeek)
	return n, err
}

func (r *streamReader) yieldChunks(yield pieceFunc) (more bool) {
	in := bufio.NewReaderSize(r, chunk.HeadBytesMax+int(min(r.end-r.position, pageBytes)))
	var head, command []byte
	for position := r.position; position < r.end; {
		command = stream.BeginStageCommand(command[:0])
		prefix := len(command)
		var err error
		command, err = appendChunk(command, in, r.end-position)
		if err != nil && r.removed {
			return true // the standby still wants the rest, and does not commit the round
		}
		if err != nil {
			_ = r.export.Verify(r.stream, position) // marks the replica, so that it is rebuilt
			yield(nil, err)
			return false
		}
		position += int64(len(command) - prefix)
		head = queue.AppendMessageHead(head[:0], &queue.Enqueued{Queue: r.stream.ID, Flags: queue.StreamCommand, Content: command})
		if !yield(head, nil) || !yield(command, nil) {
			return false
		}
	}
	return true
}

// appendChunk reads and checks the next chunk of the remaining bytes.
func appendChunk(dst []byte, in *bufio.Reader, remaining int64) ([]byte, error) {
	head, _ := in.Peek(chunk.HeadBytesMax) // the last chunk may be shorter
	h, err := chunk.ParseHeader(head)
	if err != nil || int64(h.Size()) > remaining {
		return nil, chunk.ErrDamaged
	}
	start := len(dst)
	dst = append(dst, make([]byte, h.Size())...)
	if _, err := io.ReadFull(in, dst[start:]); err != nil {
		return nil, err
	}
	_, _, err = chunk.Parse(dst[start:])
	return dst, err
}
