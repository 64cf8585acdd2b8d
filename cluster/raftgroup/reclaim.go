package raftgroup

import "time"

// A queue that has been drained leaves behind what it had on disk: in segments
// that snapshots still link, and in the log since the last snapshot. Another one
// lets go of both, and the snapshots before it go as well: they are of a log
// whose rest has been cut.
const (
	reclaimEvery = 10 * time.Second
	// reclaimBytes that only snapshots still hold ask for one, whatever goes on.
	reclaimBytes = 256 << 20
	// reclaimBytesMin ask for one, too, if it is cheap: no more of that than a
	// reclaimFlow-th has come to the log since the last look, so that a busy group
	// waits for SnapshotBytes, and the messages that the snapshot would have to
	// write come to less than half of it.
	reclaimBytesMin = 16 << 20
	reclaimFlow     = 16
)

// reclaimCheck is what a look for reclaimable space has found.
type reclaimCheck struct {
	applied, taken uint64 // entries, and snapshots
	bytes          int64  // of log since the last snapshot
	unchanged      bool   // all that is as it was before
	reclaims       bool   // older snapshots, and most of the log, are to go
	fresh          bool   // the newest snapshot is of the state as it is; it needs no other
}

// checkReclaimable looks at the group once more, some time after the last look. At
// one that is idle it looks only once more: it costs nothing from then on.
func (g *Group) checkReclaimable(last reclaimCheck) reclaimCheck {
	now := reclaimCheck{applied: g.fsm.applied.Load(), taken: g.snapshots.taken.Load(), bytes: g.fsm.growth.bytesSince()}
	now.fresh = g.fsm.growth.countSince() == 0
	now.unchanged = now.applied == last.applied && now.taken == last.taken
	m, links := g.machine.(Linker)
	if !links || !g.health.MayLead() || now.unchanged && last.unchanged {
		return now
	}
	linked, err := g.stores.snapshots.Linked()
	if err != nil {
		g.log.Warn("failed to list old snapshots", "err", err)
		return reclaimCheck{}
	}
	flow := now.bytes - last.bytes
	if flow < 0 { // there was a snapshot
		flow = now.bytes
	}
	now.reclaims = worthSnapshot(linked-m.LinkedBytes(), now.bytes, flow, m.BodyBytes())
	return now
}

// worthSnapshot reports whether a snapshot is worth its while: with so much that
// only snapshots hold, so much log since the last one, of which flow came since
// the last look, and so much in messages. No more of these than came with that
// log can be in no segment yet.
func worthSnapshot(held, log, flow, bodies int64) bool {
	gain := held + log - 2*min(bodies, log)
	return held > reclaimBytes || gain > reclaimBytesMin && gain > reclaimFlow*flow
}
