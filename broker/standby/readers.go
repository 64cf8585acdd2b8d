package standby

import (
	"time"

	"warren/fsm/queue"
	"warren/mq"
)

// readerKey names one standby of one group.
type readerKey struct {
	group   mq.GroupID
	standby string
}

// reader is what a leader remembers of a standby between two captures. Losing it only costs whole images.
// Server.mu guards it.
type reader struct {
	committed, sent baseline
	detachments     int // since the standby's last committed round
	usedAt          time.Time
	expiry          *time.Timer
}

// baseline holds the images of the capture that a cursor marks.
type baseline struct {
	cursor Cursor
	images queue.Baseline
}

// advance records that the standby has committed the capture of a cursor.
func (r *reader) advance(since Cursor) {
	r.usedAt = time.Now()
	r.expiry.Reset(idleTimeout)
	switch since {
	case r.committed.cursor:
	case r.sent.cursor:
		r.committed, r.detachments = r.sent, 0
	default:
		r.committed = baseline{cursor: since}
	}
	r.sent = r.committed
}

// ensureReaderLocked returns a reader. If its group has too many, it replaces the one that was used least recently.
func (s *Server) ensureReaderLocked(key readerKey) *reader {
	if r := s.readers[key]; r != nil {
		return r
	}
	var oldest readerKey
	count := 0
	for other, r := range s.readers {
		if other.group != key.group {
			continue
		}
		count++
		if count == 1 || r.usedAt.Before(s.readers[oldest].usedAt) {
			oldest = other
		}
	}
	if count >= standbysMax {
		s.forgetReaderLocked(oldest)
	}
	s.readers[key] = &reader{expiry: time.AfterFunc(idleTimeout, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.forgetReaderLocked(key)
	})}
	return s.readers[key]
}

func (s *Server) forgetReaderLocked(key readerKey) {
	if r := s.readers[key]; r != nil {
		r.expiry.Stop()
		delete(s.readers, key)
	}
}

// keepReader keeps the baseline of a group that is probed, but rarely changes.
func (s *Server) keepReader(g mq.GroupID, since Cursor) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, r := range s.readers {
		if key.group == g && r.sent.cursor == since {
			r.advance(since)
		}
	}
}
