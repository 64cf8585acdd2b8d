package disk

import "time"

// lagPeriod exceeds the time after which Btrfs and ZFS show a write.
const lagPeriod = 35 * time.Second

// lag finds the writes that the free space does not show yet. It compares each sample with the extremes of the present
// period and the one before.
type lag struct {
	begunAt           time.Time
	present, previous lagSample
}

type lagSample struct {
	free    int64 // as the file system shows it
	stored  int64 // the size of the node's messages and log
	written int64 // since the node has started
}

// unshown returns how much more the node has grown than the free space has fallen. Growth needs both more messages and
// writes: the first alone is a replica that opens, and the second a backlog that is consumed as it arrives.
func (l *lag) unshown(now time.Time, s lagSample) int64 {
	if l.begunAt.IsZero() {
		l.present = s
	}
	if now.Sub(l.begunAt) >= lagPeriod {
		l.begunAt, l.previous, l.present = now, l.present, s
	}
	l.present = l.present.extremes(s)

	base := l.previous.extremes(l.present)
	grown := min(s.stored-base.stored, s.written-base.written)
	return max(0, grown-(base.free-s.free))
}

func (s lagSample) extremes(other lagSample) lagSample {
	return lagSample{free: max(s.free, other.free), stored: min(s.stored, other.stored), written: min(s.written, other.written)}
}
