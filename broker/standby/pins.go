package standby

import (
	"time"

	"warren/internal/tuning"
)

// A round needs the messages of its cut, also those that the primary removes meanwhile, so a capture pins their
// files. A capture that pins too much is detached: it releases all files, and sends the messages that the group
// still has. If one is missing, the round fails, but the standby keeps the others. The rounds of a standby that
// is faster than the publishers therefore get shorter, until one is committed.
const (
	// pinCheckInterval is how often a capture's pins are measured. A shorter round is never detached.
	pinCheckInterval = 10 * time.Second
	// pinnedBytesMax is how much the captures of one standby may pin on a node. It doubles with each detached
	// round in a row, because the time for the images does not shrink from round to round.
	pinnedBytesMax  = 16 << 20
	pinDoublingsMax = 3
)

// checkPins detaches a capture, or schedules its next check.
func (s *Server) checkPins(held *heldCapture) {
	pinned := held.measurePins()
	s.mu.Lock()
	held.pinnedBytes = pinned
	total, isHeld := int64(0), false
	for _, other := range s.captures.All() {
		isHeld = isHeld || other == held
		if other.standby == held.standby {
			total += other.pinnedBytes
		}
	}
	limit := tuning.Lower(s.limits.StandbySlackBytes, int64(pinnedBytesMax)) << min(held.reader.detachments, pinDoublingsMax)
	mustDetach := pinned > 0 && total > limit
	if mustDetach {
		held.pinnedBytes = 0
		held.reader.detachments++
	} else if isHeld {
		held.pinTimer.Reset(pinCheckInterval)
	}
	s.mu.Unlock()
	if mustDetach {
		held.detach()
	}
}

// measurePins returns the size of the files that the capture keeps, and that its group no longer needs.
func (h *heldCapture) measurePins() int64 {
	h.Lock()
	defer h.Unlock()
	switch {
	case h.detached || h.isEmpty:
		return 0
	case h.Streams != nil:
		return h.Streams.PinnedBytes()
	}
	return h.Bodies.PinnedBytes()
}

func (h *heldCapture) detach() {
	h.Lock()
	defer h.Unlock()
	h.releaseFiles()
}
