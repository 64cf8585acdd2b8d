package history

import "warren/management/timeline"

const (
	// A ring takes at most ringBytesMax, a hundredth of the disk, and an eighth of the space above the alarm's limit. It
	// may always keep ringBytesMin, so that an alarm does not erase what preceded it.
	ringBytesMax = 64 << 20
	ringBytesMin = 1 << 20
	// A ring of refused messages takes this fraction of that.
	refusedRingDivisor = 4
	// spareBytes must remain above the alarm's limit after a write, and alarmSpareBytes on the disk during an alarm.
	spareBytes      = 4 << 20
	alarmSpareBytes = 256 << 20
)

// mayWrite reports whether a write can neither raise the disk alarm, nor take the space that queues need during one.
func (r *Recorder) mayWrite(bytes int) bool {
	s := r.cfg.Disk()
	if s.Headroom() < 0 {
		return s.Available() > alarmSpareBytes
	}
	return s.Headroom() > 2*int64(bytes)+spareBytes
}

func (r *Recorder) ringLimit() int64 {
	s := r.cfg.Disk()
	available := max(0, s.Headroom()) + r.rare.size() + r.flood.size()
	return max(ringBytesMin, min(ringBytesMax, s.Size/100, available/8))
}

func (r *Recorder) rings() []*recordRing {
	return []*recordRing{&r.floodRefused, &r.flood, &r.rareRefused, &r.rare}
}

func (r *Recorder) holdsRefused(ring *recordRing) bool {
	return ring == &r.rareRefused || ring == &r.floodRefused
}

func (r *Recorder) limitOf(ring *recordRing) int64 {
	if r.holdsRefused(ring) {
		return r.ringLimit() / refusedRingDivisor
	}
	return r.ringLimit()
}

func (r *Recorder) trimRecords() {
	for _, ring := range r.rings() {
		omitted := timeline.Records
		if r.holdsRefused(ring) {
			omitted = timeline.RefusedRecords
		}

		goneMs, err := ring.trim(r.limitOf(ring))
		r.warn("deleting old records of dropped messages", err)
		if goneMs != 0 {
			r.update(func(s *eventSet) { s.noteOmitted(omitted, goneMs, goneMs) })
		}
	}
}

// Reclaim gives up records as the disk approaches its alarm. It does not wait for another user of the files, because
// each of them does the same.
func (r *Recorder) Reclaim() {
	select {
	case r.diskSlot <- struct{}{}:
		r.trimRecords()
		<-r.diskSlot
	default:
	}
}
