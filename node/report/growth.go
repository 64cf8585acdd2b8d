package report

import (
	"sync"
	"time"

	"warren/management/api"
	"warren/node/disk"
)

const (
	// growthObservations is how many observations of WatchProgress pass between two samples of the stored bytes.
	growthObservations = 5
	// The growth is that of the last growthWindow. It is 0 until it has been observed for growthSpanMin.
	growthWindow, growthSpanMin = time.Minute, 2 * time.Second
	// outlookSecondsMax is the longest time for which a forecast is given.
	outlookSecondsMax = 365 * 24 * 3600
)

// growthMeter measures how fast the messages on a node grow. The free disk space is no measure for that, because it
// also rises and falls with the log's files.
type growthMeter struct {
	mu      sync.Mutex
	samples []growthSample // the oldest first
	blocked int            // see observeBlocked
}

type growthSample struct {
	at    time.Time
	bytes int64
}

func (m *growthMeter) observe(now time.Time, bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.samples = append(m.samples, growthSample{now, bytes})

	// An idle time before the growth began would only make it look slower.
	for len(m.samples) > 1 && (now.Sub(m.samples[0].at) > growthWindow || m.samples[0].bytes == m.samples[1].bytes) {
		m.samples = m.samples[1:]
	}
}

func (m *growthMeter) reset() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.samples = nil
}

// observeBlocked forgets the samples when further queues are blocked. Their growth has ended, and would forecast a full
// disk for another minute.
func (m *growthMeter) observeBlocked(queues int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if queues > m.blocked {
		m.samples = nil
	}
	m.blocked = queues
}

// perSecond returns the growth up to the present bytes.
func (m *growthMeter) perSecond(now time.Time, bytes int64) int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.samples) == 0 || now.Sub(m.samples[0].at) < growthSpanMin {
		return 0
	}

	first := m.samples[0]
	return int64(float64(bytes-first.bytes) / now.Sub(first.at).Seconds())
}

func (r *Reporter) observeGrowth() {
	if r.checkRunning() != nil { // replicas that open or catch up are no growth
		r.growth.reset()
		return
	}
	r.growth.observeBlocked(len(r.Broker.BlockedQueues()))
	queued, _ := r.measureMessages(r.Disk.Account())
	r.growth.observe(time.Now(), queued)
}

// measureMessages separates the kept messages, whose growth cannot fill the disk. A standby cannot erase them, so there
// they count as a backlog.
func (r *Reporter) measureMessages(a *disk.Account) (queued, kept int64) {
	if !r.Broker.View().IsPassive() {
		kept = a.Kept
	}
	return max(0, r.Broker.StoredBytes()-kept), kept
}

func (r *Reporter) diskOutlook() api.DiskOutlook {
	a := r.Disk.Account()
	d := api.DiskOutlook{Node: r.Config().Name, HeadroomBytes: max(0, a.Headroom()), LogBytes: a.Log, ReservedBytes: a.Reserved}
	d.StoredBytes, d.KeptBytes = r.measureMessages(a)
	r.growth.observeBlocked(len(r.Broker.BlockedQueues()))
	d.Growth = r.growth.perSecond(time.Now(), d.StoredBytes)

	if room := d.RoomBytes(); d.Growth > 0 && room/d.Growth <= outlookSecondsMax {
		d.SecondsLeft = new(room / d.Growth)
	}
	return d
}
