package history

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"warren/broker/route/loss"
	"warren/cluster/await"
	"warren/management/diagnosis"
	"warren/management/timeline"
	"warren/mq"
)

const (
	// logPeriod is how often continuing losses are logged.
	logPeriod = time.Minute
	// logLinesMax is how many objects the log names for one reason, both during a period and at its end.
	logLinesMax = 10
)

// lossRun is what the events do not tell of an object that keeps losing messages for one reason.
type lossRun struct {
	timeline.Subject
	lastMs, harmMs int64 // of the latest loss, and of the latest harmful one

	// failures and successes are those of the last complete comparison. The next one has the other two fields.
	failures, successes     uint64
	pending, acceptedBefore uint64

	unlogged           uint64
	level, loggedLevel diagnosis.Level // of the unlogged losses, and of the last line
}

// compare adds n losses. accepted is Usage.Accepted.
func (run *lossRun) compare(n, accepted uint64) {
	run.pending += n
	if run.pending >= failuresMin {
		run.failures, run.successes = run.pending, accepted-min(accepted, run.acceptedBefore)
		run.pending, run.acceptedBefore = 0, accepted
	}
}

// lossRuns has the losses of the last minute or two, and logs them: the first of an object at once, and later ones as a
// total for each period. Its size is bounded by that of a loss.Buffer and the rate of flushes.
type lossRuns struct {
	bySubject map[timeline.Subject]*lossRun
	periodEnd time.Time      // zero while there are no runs
	lines     map[string]int // by reason, in this period
	timer     *time.Timer
}

func (runs *lossRuns) add(e *timeline.Event) *lossRun {
	if runs.bySubject == nil {
		runs.bySubject, runs.lines = map[timeline.Subject]*lossRun{}, map[string]int{}
	}

	run := runs.bySubject[e.Subject]
	if run == nil {
		run = &lossRun{Subject: e.Subject, level: diagnosis.Notice}
		runs.bySubject[e.Subject] = run
	}
	run.lastMs = e.EndMs
	run.unlogged += e.Count
	return run
}

// log writes the lines that are due, and wakes the flush that ends the period.
func (runs *lossRuns) log(log *slog.Logger, wake chan struct{}, nowMs func() int64) {
	if len(runs.bySubject) == 0 {
		return
	}

	isOver := !runs.periodEnd.IsZero() && !time.Now().Before(runs.periodEnd)
	runs.writeLines(log, isOver)
	if isOver {
		runs.periodEnd = time.Time{}
		maps.DeleteFunc(runs.bySubject, func(_ timeline.Subject, run *lossRun) bool { return nowMs()-run.lastMs > seriesGap.Milliseconds() })
	}

	if runs.periodEnd.IsZero() && len(runs.bySubject) > 0 {
		runs.periodEnd = time.Now().Add(logPeriod)
		runs.timer = time.AfterFunc(logPeriod, func() { await.Wake(wake) })
	}
}

// close logs the remaining totals.
func (runs *lossRuns) close(log *slog.Logger) {
	if runs.timer != nil {
		runs.timer.Stop()
	}
	runs.writeLines(log, true)
}

// writeLines logs the runs that are new or have become harmful. With totals, it logs all, and sums the smallest.
func (runs *lossRuns) writeLines(log *slog.Logger, totals bool) {
	if totals {
		clear(runs.lines)
		defer clear(runs.lines)
	}

	var due []*lossRun
	for _, run := range runs.bySubject {
		isNews := run.loggedLevel == "" || run.level == diagnosis.Warning && run.loggedLevel != run.level
		if run.isLogged() && (totals || isNews && runs.lines[run.Reason] < logLinesMax) {
			due = append(due, run)
		}
	}
	slices.SortFunc(due, func(a, b *lossRun) int {
		return cmp.Or(cmp.Compare(b.harmMs, a.harmMs), cmp.Compare(b.unlogged, a.unlogged), cmp.Compare(a.Object, b.Object))
	})

	type sum struct{ objects, messages uint64 }
	others := map[string]sum{}
	for _, run := range due {
		switch {
		case runs.lines[run.Reason] < logLinesMax && run.VHost != "":
			runs.lines[run.Reason]++
			// Earlier releases have only last_queue.
			logLoss(log, run.level, run.Reason, run.unlogged, "vhost", run.VHost, run.ObjectType, run.Object, "last_queue", run.Object)
		case totals:
			others[run.Reason] = sum{others[run.Reason].objects + 1, others[run.Reason].messages + run.unlogged}
		default:
			continue
		}
		run.unlogged, run.loggedLevel, run.level = 0, run.level, diagnosis.Notice
	}
	for reason, x := range others {
		logLoss(log, diagnosis.Notice, reason, x.messages, "other_queues", x.objects)
	}
}

// isLogged reports whether a run has losses for the log. Of the messages that no queue has lost, only harm is logged.
func (run *lossRun) isLogged() bool {
	switch loss.WithoutCause(run.Reason) {
	case mq.DeadLettered.String(), loss.Unroutable, loss.Returned, loss.Refused:
		return run.level != diagnosis.Notice
	}
	return run.unlogged > 0
}

func logLoss(log *slog.Logger, level diagnosis.Level, reason string, messages uint64, source ...any) {
	severity := slog.LevelInfo
	if level != diagnosis.Notice {
		severity = slog.LevelWarn
	}
	log.Log(context.Background(), severity, "messages removed without being consumed", append([]any{"reason", reason, "messages", messages}, source...)...)
}
