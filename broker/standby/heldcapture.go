package standby

import (
	"context"
	"iter"
	"sync"
	"time"

	"warren/fsm/queue"
	"warren/mq"
)

// heldCapture is a Capture in a Server, with the progress of its reader.
type heldCapture struct {
	*Capture
	group                  mq.GroupID
	standby                string
	isEmpty                bool
	idleTimer, unloadTimer *time.Timer

	mu       sync.Mutex // held during reads, including disk I/O
	released bool
	reading  byte // callImages or callMessages; 0 before the first read
	next     func() ([]byte, error, bool)
	stop     func()
	offset   uint64 // of pending in the current read
	pending  []byte
}

// beginRead begins to read the images or, after them, the messages. Each can be read once.
func (h *heldCapture) beginRead(ctx context.Context, call byte, wants []queue.Want) (bytes int64, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.released || h.isEmpty || call <= h.reading {
		return 0, errCaptureGone
	}
	h.reading, h.offset, h.pending = call, 0, nil
	if call == callImages {
		h.pending, h.Images = h.Images.Encode(), nil
		return int64(len(h.pending)), nil
	}
	pieces, bytes, err := h.messages(ctx, wants)
	if err == nil {
		h.next, h.stop = iter.Pull2(pieces)
	}
	return bytes, err
}

// readPage returns the next bytes of the read, which begin at offset. finished is set after the last message.
func (h *heldCapture) readPage(offset uint64, size int) (page []byte, finished bool, _ error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.released || offset != h.offset {
		return nil, false, errCaptureGone
	}
	if offset >= uint64(size) {
		page = make([]byte, 0, size)
	}
	for len(page) < size && (len(h.pending) > 0 || h.next != nil) {
		if len(h.pending) == 0 {
			piece, err, more := h.next()
			if err != nil {
				return nil, true, err
			}
			if !more {
				break
			}
			h.pending = piece
		}
		n := min(size-len(page), len(h.pending))
		page, h.pending = append(page, h.pending[:n]...), h.pending[n:]
	}
	h.offset += uint64(len(page))
	return page, len(page) == 0 && h.reading == callMessages, nil
}

// unload frees the memory of bodies that only the capture may still hold.
func (h *heldCapture) unload() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.released && h.Bodies != nil && h.Bodies.InMemory() > pageBytes {
		_ = h.reportDamage(h.Bodies.Unload()) // after an error, they stay in memory
	}
}

func (h *heldCapture) release() {
	h.idleTimer.Stop()
	h.unloadTimer.Stop()
	h.Resume()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.released = true
	if h.stop != nil {
		h.stop()
	}
	if h.Bodies != nil {
		h.Bodies.Release()
	}
	if h.Streams != nil {
		h.Streams.Release()
	}
}
