package report

import (
	"math/bits"

	"warren/mq"
)

// idleScarcityMax is the settings.Config.CPUScarcity at which half of the CPUs are idle.
const idleScarcityMax = 0.5

// busyHistory has one bit for each of the last 64 observations of a group.
type busyHistory uint64

func (h *busyHistory) record(busy bool) {
	*h <<= 1
	if busy {
		*h |= 1
	}
}

// isSaturated reports whether the group was busy in half of the observations. At its limit it is not busy in all of
// them, because it alternates with the commits of its log.
func (h busyHistory) isSaturated() bool { return bits.OnesCount64(uint64(h)) >= 32 }

// isBusyWithIdleCPUs reports whether a group is busy at this instant, while another group would find idle CPUs.
func (r *Reporter) isBusyWithIdleCPUs(group mq.GroupID) bool {
	scarcity, shard := r.Config().CPUScarcity, r.Broker.Shard(group)
	return scarcity != nil && scarcity() <= idleScarcityMax && shard != nil && shard.IsBusy()
}
