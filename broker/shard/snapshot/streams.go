package snapshot

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"warren/broker/stream/streamlog"
)

// WriteStreams writes the snapshot of a stream group, and links its files.
func WriteStreams(w io.Writer, state [][]byte, streams *streamlog.Capture) (int64, error) {
	l, ok := w.(linker)
	if !ok {
		return 0, errors.New("the snapshot of a stream group needs a store that links files")
	}
	if err := streams.Link(l.Link); err != nil {
		return 0, err
	}
	count := &countingWriter{w: w}
	out := bufio.NewWriterSize(count, 64<<10)
	out.WriteByte(versionStreams)
	writeSized(out, state...)
	writeSized(out, streams.State)
	err := out.Flush()
	return count.n, err
}

// ReadStreams reads the rest of a stream group's snapshot, after ReadState.
func (r *Reader) ReadStreams(into *streamlog.Replica) (*streamlog.Restored, error) {
	if r.version != versionStreams {
		return nil, fmt.Errorf("the snapshot has format version %d, which is not that of a stream group", r.version)
	}
	state, err := readSized(r.in)
	if err == nil {
		_, err = io.Copy(io.Discard, r.in) // read to the end to detect corruption
	}
	if err != nil {
		return nil, err
	}
	return into.Restore(state, r.linkedFolder())
}
