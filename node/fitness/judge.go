package fitness

import (
	"slices"
	"time"

	"warren/management/api"
	"warren/node/clock"
)

const (
	// A node is slow if its figure reaches the floor, and is outlierFactor times that of a majority of the nodes. A
	// commit needs a majority, so another leader would otherwise be no faster.
	syncFloor     = 50 * time.Millisecond
	delayFloor    = 40 * time.Millisecond
	outlierFactor = 4
	// The figure must also be peakFactor times their worst sample. Among nodes that are starved alike, chance decides
	// which has enough slow samples to raise its figure, but all have some.
	peakFactor = 2

	// confirmTime is how long a symptom must last. If all nodes become slow together, their reports arrive meanwhile.
	confirmTime = 3 * time.Second

	// An unfit node is fit again after recoveryMin without a symptom. A node that is slow only while it leads seems
	// well once it has handed over, so the time doubles with each relapse within relapsePeriod, up to recoveryMax.
	recoveryMin   = time.Minute
	recoveryMax   = 8 * time.Minute
	relapsePeriod = 10 * time.Minute
)

// report is what a node tells its peers. It is sent as JSON, so later builds may add fields.
type report struct {
	// Sync is the typical time of a log write, or nil if the node has hardly written.
	Sync *time.Duration `json:"sync,omitempty"`
	// Delays has the recurring delay of each peer's responses, by node ID.
	Delays map[string]time.Duration `json:"delays,omitempty"`
	// SyncPeak and DelayPeaks are the worst of the samples behind Sync and Delays.
	SyncPeak   time.Duration            `json:"sync_peak,omitempty"`
	DelayPeaks map[string]time.Duration `json:"delay_peaks,omitempty"`
	// CPUScarcity is the recent average of Sources.CPUScarcity.
	CPUScarcity *float64 `json:"cpu_scarcity,omitempty"`
	// Symptom is what is wrong with the node at this moment, and Unfit is its verdict.
	Symptom api.UnfitReason `json:"symptom,omitempty"`
	Unfit   api.UnfitReason `json:"unfit,omitempty"`
	// DiskStalled is Sources.DiskStalled.
	DiskStalled bool `json:"disk_stalled,omitempty"`
	// Service is what its clients experience at this moment.
	Service api.ServiceState `json:"service,omitempty"`
	// Commits is Observation.Commits.
	Commits map[uint64]uint64 `json:"commits,omitempty"`
	// HandedOver is set for transferInterval after the node has given up a leadership because it was slow.
	HandedOver bool `json:"handed_over,omitempty"`
	// HandedOverForMemory is the same for a memory alarm.
	HandedOverForMemory bool `json:"handed_over_for_memory,omitempty"`
	// Clock lets the peers notice that the node's clock has changed.
	Clock *clock.Report `json:"clock,omitempty"`
}

// figure summarizes the samples of a node.
type figure struct{ usual, peak time.Duration }

// findSymptom returns the way in which a node is much slower than the others, or "". reports includes its own.
func findSymptom(id string, reports map[string]report) api.UnfitReason {
	syncs, delays := map[string]figure{}, map[string]figure{}
	for observer, r := range reports {
		if r.Sync != nil {
			syncs[observer] = figure{*r.Sync, r.SyncPeak}
		}
		// An observer that stalls, or a bad link, adds delays of its own. The smallest delay is the node's.
		for observed, delay := range r.Delays {
			f := figure{delay, r.DelayPeaks[observed]}
			other, known := delays[observed]
			if known {
				f = figure{min(f.usual, other.usual), min(f.peak, other.peak)}
			}
			delays[observed] = f
		}
	}
	switch {
	case isOutlier(id, delays, delayFloor): // first, because stalls also prolong the writes
		return api.UnfitStalls
	case isOutlier(id, syncs, syncFloor):
		return api.UnfitSlowDisk
	}
	return ""
}

func isOutlier(id string, figures map[string]figure, floor time.Duration) bool {
	own := figures[id].usual
	if own < floor {
		return false
	}
	faster := 0
	for _, f := range figures {
		if outlierFactor*f.usual <= own && peakFactor*f.peak <= own {
			faster++
		}
	}
	return faster > len(figures)/2
}

// isHeldUpByDisks reports whether stalled disks leave the voters without a working majority. No node can then confirm a
// message, so none is better than another, whichever of them has noticed it.
func isHeldUpByDisks(voters []string, reports map[string]report) bool {
	stalled, working := 0, 0
	for _, id := range voters {
		r, known := reports[id]
		switch {
		case r.DiskStalled:
			stalled++
		case known:
			working++
		}
	}
	return stalled > 0 && working <= len(voters)/2
}

// verdict turns a node's symptoms, which may come and go, into a state that changes rarely.
type verdict struct {
	unfit        api.UnfitReason // "" while the node is fit
	symptom      api.UnfitReason // the latest observation
	changedAt    time.Time       // when symptoms last began or ended
	recoveryTime time.Duration
	recoveredAt  time.Time
}

// observe records the present symptom, or "" for none.
func (v *verdict) observe(now time.Time, symptom api.UnfitReason) {
	if (symptom == "") != (v.symptom == "") {
		v.changedAt = now
	}
	v.symptom = symptom
	lasted := now.Sub(v.changedAt)
	switch {
	case symptom != "" && lasted >= confirmTime:
		if v.unfit == "" {
			v.recoveryTime = v.nextRecoveryTime(now)
		}
		v.unfit = symptom
	case symptom == "" && v.unfit != "" && lasted >= v.recoveryTime:
		v.unfit, v.recoveredAt = "", now
	}
}

func (v *verdict) nextRecoveryTime(now time.Time) time.Duration {
	if now.Sub(v.recoveredAt) > relapsePeriod {
		return recoveryMin
	}
	return min(2*v.recoveryTime, recoveryMax)
}

// findSuccessors implements Monitor.Successors for the node self.
func findSuccessors(self string, voters, connected []string, reports map[string]report) (successors []string) {
	own := reports[self]
	if own.Unfit == "" || own.Symptom == "" {
		return nil
	}
	// An alarm stops publishers altogether, so it does not wait for transferInterval.
	urgent := own.Symptom == api.UnfitDiskAlarm || own.Symptom == api.UnfitMemoryAlarm
	replicating := 0
	for _, id := range append(slices.Clone(connected), self) {
		r, known := reports[id]
		switch {
		case !known: // its state is unknown until its first report
			return nil
		case r.HandedOver && !urgent && id != self:
			return nil
		case !slices.Contains(voters, id):
			continue
		}
		if r.Symptom == "" || r.Symptom == api.UnfitMemoryAlarm {
			replicating++
		}
		if mayRelieve(r, own.Symptom) {
			successors = append(successors, id)
		}
	}
	if replicating <= len(voters)/2 { // each commit would still wait for a sick node
		return nil
	}
	return successors
}

// mayRelieve reports whether a node may take groups from one that has a symptom.
func mayRelieve(r report, symptom api.UnfitReason) bool {
	switch {
	case r.Symptom != "":
		return false
	case symptom == api.UnfitMemoryAlarm: // memory can run short wherever the leader is
		return !r.HandedOverForMemory
	case symptom == api.UnfitDiskAlarm, symptom == api.UnfitNoCommits:
		return true // a node that has been unfit recently is better than one that confirms nothing
	}
	return r.Unfit == ""
}
