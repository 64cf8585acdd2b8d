package history

import (
	"context"
	"math"
	"path/filepath"
	"slices"
	"time"

	"warren/cluster/await"
	"warren/internal/fields"
	"warren/internal/tick"
	"warren/management/diagnosis"
	"warren/management/timeline"
)

// No node can watch an outage of all nodes. Instead, the event of each start has the time for which that node was down, and
// the outage is what those times have in common.
const (
	// aliveInterval is how often a node writes the time into its file "running", and so the error of a crash's time.
	aliveInterval = 5 * time.Second
	// downtimeWait is how long a node that serves clients again waits for the starts of its peers.
	downtimeWait = 30 * time.Second
)

func (r *Recorder) runningPath() string { return filepath.Join(r.cfg.Dir, "running") }

// readDowntime must precede the first event of this process. The result's SinceMs is 0 for a new node.
func (r *Recorder) readDowntime() (d timeline.Downtime, crashed bool) {
	for _, x := range r.events.byID {
		if x.NodeID == r.cfg.NodeID {
			d.SinceMs = max(d.SinceMs, x.EndMs)
		}
	}

	_, err := readFrames(r.cfg.Files, r.runningPath(), func(payload []byte) {
		p := fields.Read(payload)
		d.SinceMs = max(d.SinceMs, p.Int())
	})
	r.warn("reading the timeline", err)

	d.UntilMs = r.nowMs()
	_, err = fileSize(r.cfg.Files, r.runningPath())
	return d, err == nil
}

// markAlive writes the time into the file that Close deletes. It does not sync, so a power loss seems to be up to half a
// minute earlier than it was. Older versions leave the file empty.
func (r *Recorder) markAlive(exists bool) (existsNow bool) {
	var size int64
	if exists {
		size = 1
	}

	f, err := openAt(r.cfg.Files, r.runningPath(), size)
	if err != nil {
		r.warn("saving the timeline", err)
		return false
	}
	_, err = f.WriteAt(appendFrame(nil, fields.AppendInt(nil, r.nowMs())), 0)
	r.warn("saving the timeline", err)
	r.warn("saving the timeline", f.Close())
	return true
}

// keepAlive also marks each change of a peer, so that a rolling restart cannot look like an outage, however quick it is.
func (r *Recorder) keepAlive(ctx context.Context) {
	for exists := true; ; exists = r.markAlive(exists) {
		select {
		case <-tick.After(aliveInterval):
		case <-r.peersChanged:
		case <-ctx.Done():
			return
		}
	}
}

// watchForOutage records the outage of all nodes, if this node's start has ended one.
func (r *Recorder) watchForOutage(ctx context.Context) {
	if r.downtime.SinceMs == 0 {
		return
	}

	// Until then, the list of members may be old, and too few of them may be back.
	await.Until(ctx, time.Second, r.cfg.Serving)

	for deadline := time.Now().Add(downtimeWait); ctx.Err() == nil && time.Now().Before(deadline); await.For(ctx, time.Second) {
		outage, isKnown := outageOf(r.startsOfMembers())
		if isKnown {
			r.update(func(s *eventSet) { s.add(outage) })
			return
		}
	}
}

// startsOfMembers returns the latest start of each member, or nil while one is missing. Members that stay away are left out.
func (r *Recorder) startsOfMembers() (starts []*timeline.Event) {
	latest := map[string]*timeline.Event{}
	for _, e := range r.Events(0) {
		isStart := e.Kind == timeline.Node && (e.Reason == timeline.Started || e.Reason == timeline.Recovered)
		if isStart && (latest[e.NodeID] == nil || e.BeginMs >= latest[e.NodeID].BeginMs) {
			latest[e.NodeID] = e
		}
	}

	present := append(slices.Clone(r.cfg.Peers.Peers()), r.cfg.NodeID)
	for _, n := range r.cfg.View().Nodes() {
		if !slices.Contains(present, string(n.ID)) && time.Since(r.startedAt) < startGrace {
			return nil
		}
	}

	for _, id := range present {
		if latest[id] == nil {
			return nil
		}
		starts = append(starts, latest[id])
	}
	return starts
}

// outageOf returns the time for which the nodes of all starts were down together, if there is one.
func outageOf(starts []*timeline.Event) (e timeline.Event, isKnown bool) {
	e.Subject = timeline.Subject{Kind: timeline.Outage, Reason: timeline.AllDown, ObjectType: "cluster"}
	e.Level, e.EndMs = diagnosis.Notice, math.MaxInt64

	var firstBackMs int64 = math.MaxInt64
	for _, start := range starts {
		if start.Downtime.SinceMs == 0 { // a new node, or an older version
			return e, false
		}
		e.BeginMs, firstBackMs = max(e.BeginMs, start.Downtime.SinceMs), min(firstBackMs, start.Downtime.UntilMs)
		e.EndMs = min(e.EndMs, start.BeginMs)

		if start.Reason == timeline.Recovered { // a shutdown of all nodes is planned
			e.Level = diagnosis.Critical
		}
	}
	return e, len(starts) > 0 && e.BeginMs < firstBackMs
}
