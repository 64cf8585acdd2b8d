package convert

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"warren/mq/chunk"
)

// A reader can wait a long time for its consumer, and a sub-batch of a few kilobytes can unpack to many
// megabytes. The reader therefore keeps only a window of the decompressed data. To advance the window, it
// decodes the sub-batch again from the start.
const (
	// windowBytes is the size of a window. A sub-batch that fits in it is decoded once.
	windowBytes = 1 << 20
	// windowAdvancesMax bounds how often one sub-batch is decoded again: the window is enlarged to at least
	// 1/windowAdvancesMax of the decompressed size.
	windowAdvancesMax = 16
)

// window yields the messages of one sub-batch at a time, and reuses its buffer.
type window struct {
	unpacker *Unpacker
	buf      []byte

	entry     chunk.Entry
	unread    []byte // the unread decompressed bytes of the window
	end, size int64  // end of the window, and total decompressed size
}

// open starts reading a sub-batch. It first decodes the whole sub-batch, so that no message of a corrupt one
// is delivered, but fails as soon as the decompressed size exceeds limit.
func (w *window) open(e chunk.Entry, limit int) error {
	w.entry, w.unread, w.end, w.size = e, e.Data(), 0, 0
	if codec, _ := e.Compression(); codec == codecNone {
		return nil
	}
	err := w.unpacker.decode(e, func(r io.Reader) error {
		r = io.LimitReader(r, int64(limit)+1)
		b := bytes.NewBuffer(w.buf[:0])
		n, err := b.ReadFrom(io.LimitReader(r, windowBytes))
		if w.buf, w.end, w.size = b.Bytes(), n, n; err == nil && n == windowBytes {
			n, err = io.Copy(io.Discard, r)
			w.size += n
		}
		return err
	})
	if w.unread = w.buf; err == nil && w.size > int64(limit) {
		return fmt.Errorf("the sub-batch unpacks to more than %d bytes", limit)
	}
	return err
}

// nextMessage returns the next message, which is valid until the next call.
func (w *window) nextMessage() ([]byte, error) {
	for {
		message, rest, err := splitMessage(w.unread)
		if err == nil || w.end == w.size {
			w.unread = rest
			return message, err
		}
		if err := w.advance(); err != nil {
			return nil, err
		}
	}
}

// advance moves the window to the start of the next message. The window includes all of that message if its
// length is known.
func (w *window) advance() error {
	start, length := w.end-int64(len(w.unread)), int64(0)
	if len(w.unread) >= lengthBytes {
		length = lengthBytes + int64(binary.BigEndian.Uint32(w.unread))
	}
	if start+length > w.size {
		return errIncomplete
	}
	n := int(min(length+max(windowBytes, w.size/windowAdvancesMax), w.size-start))
	return w.unpacker.decode(w.entry, func(r io.Reader) error {
		if _, err := io.CopyN(io.Discard, r, start); err != nil {
			return err
		}
		w.buf = slices.Grow(w.buf[:0], n)[:n]
		w.unread, w.end = w.buf, start+int64(n)
		_, err := io.ReadFull(r, w.buf)
		return err
	})
}
