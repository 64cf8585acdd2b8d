package history

import (
	"context"
	"slices"
	"time"

	"warren/cluster/await"
	"warren/cluster/rpc"
	"warren/internal/remote"
	"warren/management/diagnosis"
	"warren/management/timeline"
	"warren/node/peers"
)

// One node examines the cluster for the timeline: the one with the lowest ID that can. The others tell it of their
// activity. Without activity, findings change only by the passing of time, and the examinations become rare.
const (
	// The cost of an examination grows with the number of queues, and so does the interval.
	examineInterval  = 10 * time.Second
	intervalPerQueue = 2500 * time.Microsecond
	// In an idle cluster, the interval grows with the idle time, up to idleIntervalMax. Each queue adds idlePerQueue.
	idleIntervalMax = 15 * time.Minute
	idlePerQueue    = 80 * time.Millisecond
	// findingDelayMax is about how long after the last activity the rules for queues reach their verdict.
	findingDelayMax = 90 * time.Second
)

// The response is whether the receiver examines the cluster, or passes the request on.
var examineCall = remote.JSON[struct{}, bool](peers.Activity)

// recordedDirectly lists the findings whose causes have events of their own, with exact times and counts.
var recordedDirectly = []diagnosis.Kind{
	diagnosis.MajorityLost, diagnosis.NodeDown, diagnosis.MemoryAlarm, diagnosis.DiskAlarm, diagnosis.NoLeader, diagnosis.QueueUnavailable,
	diagnosis.Unroutable, diagnosis.QueueFull, diagnosis.MessagesLost, diagnosis.Incomplete, diagnosis.FailingClient,
}

// NoteActivity reports that findings may have changed. It does not block.
func (r *Recorder) NoteActivity() { await.Wake(r.activity) }

func (r *Recorder) receiveActivity(context.Context, string, struct{}) (bool, error) {
	r.NoteActivity()
	return r.running.Load(), nil
}

func (r *Recorder) watchFindings(ctx context.Context) {
	activeAt, examinedMs := time.Now(), r.nowMs()
	var idle <-chan time.Time // nil while another node examines
	r.NoteActivity()
	for await.For(ctx, examineInterval+time.Duration(r.cfg.View().QueueCount())*intervalPerQueue) {
		select {
		case <-r.activity:
			activeAt = time.Now()
		case <-idle:
		case <-ctx.Done():
			return
		}
		if r.delegateExamination(ctx) {
			idle = nil
			r.update(func(s *eventSet) {
				for _, e := range s.ongoing() {
					if e.Kind == timeline.Finding {
						s.abandon(e, examinedMs)
					}
				}
			})
			continue
		}
		report, err := r.cfg.Examine(ctx)
		if err == nil && ctx.Err() == nil {
			r.recordFindings(&report)
			examinedMs = r.nowMs()
		}
		idle = time.After(idleInterval(time.Since(activeAt), r.cfg.View().QueueCount()))
	}
}

// idleInterval returns how long the next examination can wait if there is no further activity.
func idleInterval(idleFor time.Duration, queues int) time.Duration {
	if idleFor < findingDelayMax {
		return 0
	}
	return min(2*(idleFor-findingDelayMax), idleIntervalMax) + time.Duration(queues)*idlePerQueue
}

// delegateExamination reports whether a node with a lower ID examines the cluster.
func (r *Recorder) delegateExamination(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, shareTimeout)
	defer cancel()
	for _, peer := range slices.Sorted(slices.Values(r.cfg.Peers.Peers())) {
		if peer > r.cfg.NodeID {
			break
		}
		accepted, err := examineCall.Send(ctx, rpc.To(r.cfg.Peers, peer), struct{}{})
		if err == nil && accepted {
			return true
		}
	}
	return false
}

// recordFindings begins the events of new findings, and ends those of the findings that are certainly gone.
func (r *Recorder) recordFindings(report *diagnosis.Report) {
	present, isPartial := map[timeline.Subject]bool{}, false
	r.update(func(s *eventSet) {
		for i := range report.Findings {
			f := &report.Findings[i]
			isPartial = isPartial || f.Kind == diagnosis.Incomplete || f.Kind == diagnosis.MajorityLost || f.Kind == diagnosis.NoLeader
			if slices.Contains(recordedDirectly, f.Kind) || f.FollowsAlarm() { // it would outlast the alarm's own event
				continue
			}
			summary := f.Summary()
			e := timeline.Event{Phrase: &summary.Phrase, Private: summary.Private, VHostVersion: r.cfg.View().VHostVersion(f.VHost)}
			e.Subject = timeline.Subject{Kind: timeline.Finding, Reason: string(f.Kind), VHost: f.VHost, ObjectType: f.ObjectType, Object: f.Object}
			e.Level, e.BeginMs, e.Detail = f.Level, r.nowMs(), summary.Client
			present[e.Subject] = true
			s.begin(e)
		}
		for _, e := range s.ongoing() {
			mayBeHidden := isPartial && e.VHost != "" || report.Omitted[diagnosis.Kind(e.Reason)] > 0
			if e.Kind == timeline.Finding && !present[e.Subject] && !mayBeHidden {
				s.end(e.Subject, timeline.Ended, r.nowMs())
			}
		}
	})
}
