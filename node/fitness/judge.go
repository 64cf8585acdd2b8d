package fitness

import (
	"slices"
	"time"

	"warren/management/api"
)

const (
	// A node is slow if its figure reaches the floor, and is outlierFactor times that of a majority of the nodes. A
	// commit needs a majority, so another leader would otherwise be no faster.
	syncFloor     = 50 * time.Millisecond
	delayFloor    = 40 * time.Millisecond
	outlierFactor = 4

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
	// Symptom is what is wrong with the node at this moment, and Unfit is its verdict.
	Symptom api.UnfitReason `json:"symptom,omitempty"`
	Unfit   api.UnfitReason `json:"unfit,omitempty"`
	// HandedOver is set for handoverInterval after the node has given up a leadership because it was slow.
	HandedOver bool `json:"handed_over,omitempty"`
}

// findSymptom returns the way in which a node is much slower than the others, or "". reports includes its own.
func findSymptom(id string, reports map[string]report) api.UnfitReason {
	syncs, delays := map[string]time.Duration{}, map[string]time.Duration{}
	for observer, r := range reports {
		if r.Sync != nil {
			syncs[observer] = *r.Sync
		}
		// An observer that stalls, or a bad link, adds delays of its own. The smallest delay is the node's.
		for observed, delay := range r.Delays {
			if smallest, known := delays[observed]; !known || delay < smallest {
				delays[observed] = delay
			}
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

func isOutlier(id string, figures map[string]time.Duration, floor time.Duration) bool {
	if figures[id] < floor {
		return false
	}
	faster := 0
	for _, figure := range figures {
		if outlierFactor*figure <= figures[id] {
			faster++
		}
	}
	return faster > len(figures)/2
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
	// A disk alarm stops publishers altogether, and does not move with the leadership.
	urgent := own.Symptom == api.UnfitDiskAlarm
	well := 0
	for _, id := range connected {
		r, known := reports[id]
		switch {
		case !known: // the balancer of an older build would hand the group back
			return nil
		case r.HandedOver && !urgent:
			return nil
		case r.Symptom != "" || !slices.Contains(voters, id):
			continue
		}
		well++
		if r.Unfit == "" || urgent {
			successors = append(successors, id)
		}
	}
	if well <= len(voters)/2 { // each commit would still wait for a sick node
		return nil
	}
	return successors
}
