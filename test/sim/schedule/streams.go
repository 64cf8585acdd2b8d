package schedule

import (
	"slices"

	"warren/internal/tuning"
	"warren/test/harness/fault"
	streamops "warren/test/sim/stream/ops"
)

const rejoinStream = 0x6a6f696e

// evictionEvery is the interval between the seeds for which Streams exceeds the limit of the stored offsets.
const evictionEvery = 10

// Streams returns the schedule of a seed in the search of streams.
func Streams(seed uint64) *Schedule {
	if seed%evictionEvery == 3 {
		return offsetEviction(seed)
	}
	return Generate(seed, Stream)
}

// addRejoins inserts its steps between two indexes.
func (g *generator) addRejoins(first, end int) {
	for _, step := range toSteps(streamops.Rejoins(g.rnd, len(g.Streams))) {
		g.Steps = slices.Insert(g.Steps, first+g.rnd.IntN(end-first+1), step)
	}
}

// offsetEviction returns a schedule that needs so many requests that it has few of the small limits. Its restart makes the
// order of the offsets come from a snapshot.
func offsetEviction(seed uint64) *Schedule {
	g := (&generator{Schedule: &Schedule{Seed: seed, Streams: []streamops.Program{{}}}}).withStream(0)
	g.Clusters = []Cluster{{Nodes: pick(g, 1, 1, 3), Groups: 1, Limits: tuning.Limits{QueueSnapshotEntries: 50}}}

	fill, overflow := streamops.OffsetEviction(0)
	restart := &Fault{Op: Inject, Fault: fault.Draw(g.rnd, fault.KillAll, g.Clusters[0].Nodes)}
	overflow[0].PauseMs = 5000
	g.Steps = slices.Concat(toSteps(fill), []Step{restart}, toSteps(overflow))
	return g.Schedule
}
