package standby

import (
	"context"
	"iter"
	"time"

	"warren/broker/peer"
	"warren/fsm/queue"
)

// heldCapture is a Capture in a Server, with the progress of its reader.
type heldCapture struct {
	*Capture
	readerKey
	isEmpty               bool
	unloadTimer, pinTimer *time.Timer

	// Server.mu guards these fields.
	reader      *reader
	usedAt      time.Time
	pinnedBytes int64

	peer.CaptureLock                // guards the Capture and the fields below
	base             queue.Baseline // what the standby has
	released         bool
	reading          readStage
	next             func() ([]byte, error, bool)
	stop             func()
	offset           uint64 // of pending in the current read
	pending          []byte
}

// readStage is what a standby reads of a capture.
type readStage uint8

const (
	readsNothing readStage = iota
	readsImages
	readsMessages
)

// beginReadLocked begins to read the images or, after them, the messages. Each can be read once.
func (h *heldCapture) beginReadLocked(stage readStage) error {
	if h.released || h.isEmpty || stage <= h.reading {
		return errCaptureGone
	}
	h.reading, h.offset, h.pending = stage, 0, nil
	return nil
}

// beginImages returns the size of the images that the standby will decode, and its baseline if it commits them.
func (h *heldCapture) beginImages() (bytes int, next queue.Baseline, _ error) {
	h.Lock()
	defer h.Unlock()
	if err := h.beginReadLocked(readsImages); err != nil {
		return 0, next, err
	}
	h.pending, next, bytes = h.Images.EncodeChanges(h.base)
	h.Images, h.base = nil, queue.Baseline{}
	return bytes, next, nil
}

// beginMessages returns the estimated size of the wanted messages.
func (h *heldCapture) beginMessages(ctx context.Context, wants []queue.Want) (bytes int64, _ error) {
	h.Lock()
	defer h.Unlock()
	if err := h.beginReadLocked(readsMessages); err != nil {
		return 0, err
	}
	pieces, bytes, err := h.messages(ctx, wants)
	if err == nil {
		h.next, h.stop = iter.Pull2(pieces)
	}
	return bytes, err
}

// readPage returns the next bytes of the read, which begin at offset. finished is set after the last message.
func (h *heldCapture) readPage(offset uint64, size int) (page []byte, finished bool, _ error) {
	h.Lock()
	defer h.Unlock()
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
	if len(h.pending) == 0 {
		h.pending = nil // frees the images
	}
	h.offset += uint64(len(page))
	return page, len(page) == 0 && h.reading == readsMessages, nil
}

// unload frees the memory of bodies that only the capture may still hold.
func (h *heldCapture) unload() {
	h.Lock()
	defer h.Unlock()
	if !h.released && h.Bodies != nil && h.Bodies.InMemory() > pageBytes {
		_ = h.reportDamage(h.Bodies.Unload()) // after an error, they stay in memory
	}
}

func (h *heldCapture) release() {
	h.unloadTimer.Stop()
	h.pinTimer.Stop()
	h.Resume()
	h.Lock()
	defer h.Unlock()
	h.released = true
	if h.stop != nil {
		h.stop()
	}
	h.releaseFiles()
}
