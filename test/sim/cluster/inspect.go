package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/cluster/raftgroup"
)

const (
	// memoryReleaseTimeout is how long nodes may take to release the memory of messages that are gone.
	memoryReleaseTimeout = 10 * time.Second
	// sweepInterval extends the deadline after a fault. If the fault interrupted the deletion or the move of a
	// queue, the nodes' periodic sweep removes the leftovers.
	sweepInterval = time.Minute
)

// Inspect returns the violations that are visible on the nodes. It is called after Heal,
// when all queues are empty or deleted. c may have copied the leftovers of a fault in one of the others.
func (c *Cluster) Inspect(others ...*Cluster) []string {
	c.awaitZeros(zeroMetrics(), c.EmptyTrash, others...) // a deleted queue may still give up its waiting dead letters
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.violations)
}

// InspectDisks requires that no node stores a message, even one that is paged out. Inspect returns its violations.
func (c *Cluster) InspectDisks() { c.awaitZeros([]string{"warren_stored_bytes"}, func() {}) }

// awaitZeros reports the series that do not become 0 on all members. It calls help while that takes long.
func (c *Cluster) awaitZeros(names []string, help func(), others ...*Cluster) {
	deadline := time.Now().Add(memoryReleaseTimeout)
	wasDisturbed := func(x *Cluster) bool { return len(x.Disturbances()) > 0 }
	if wasDisturbed(c) || slices.ContainsFunc(others, wasDisturbed) {
		deadline = deadline.Add(sweepInterval)
	}
	for _, m := range c.currentMembers() {
		problems := c.inspectMetrics(m, names)
		for pause := pollInterval; len(problems) > 0 && time.Now().Before(deadline) && c.sleep(pause); pause = min(2*pause, memoryReleaseTimeout) {
			if pause >= time.Second {
				help()
			}
			problems = c.inspectMetrics(m, names)
		}
		for _, text := range problems {
			c.report("%s: %s", m.name, text)
		}
	}
}

const rebuildsMetric = "warren_raft_rebuilds_total"

// zeroMetrics are the series that are 0 on a healthy node without messages.
func zeroMetrics() []string {
	return []string{
		"warren_state_hash_mismatches_total", "warren_raft_damaged", rebuildsMetric, "warren_damaged_connections_total",
		"warren_body_memory_bytes", `warren_memory_bytes{owner="transient_bodies"}`, `warren_memory_bytes{owner="outboxes"}`,
	}
}

// inspectMetrics returns the lines of a node's metrics that should be 0 and are not.
func (c *Cluster) inspectMetrics(m *machine, names []string) (problems []string) {
	ctx, cancel := context.WithTimeout(c.ctx, commandTimeout)
	defer cancel()
	body, err := request(ctx, c.httpClient, m, "/metrics", nil)
	if err != nil {
		return []string{"metrics: " + err.Error()}
	}
	text := string(body)
	for _, name := range names {
		if name == rebuildsMetric && c.wasRestored() {
			continue
		}
		series := strings.Split(text, "\n"+name)[1:]
		if len(series) == 0 {
			problems = append(problems, "there is no metric "+name)
		}
		for _, rest := range series {
			rest, _, _ = strings.Cut(rest, "\n")
			if v, err := strconv.ParseFloat(rest[strings.LastIndexByte(rest, ' ')+1:], 64); err != nil || v != 0 {
				problems = append(problems, name+rest+", want 0")
			}
		}
	}
	return problems
}

// inspectLine checks a warning or an error that a node logs. Unlike the metrics, the log also covers
// processes that have ended.
func (c *Cluster) inspectLine(m *machine, l *logLine) {
	contains := func(words string) bool { return strings.Contains(l.message, words) }
	switch {
	case contains("declared this node down"):
		c.mu.Lock()
		defer c.mu.Unlock()
		c.recordProcessEnd(m)
	case contains("resource alarm raised"):
		c.noteAlarm(m)
	case strings.Contains(l.text(), raftgroup.ErrDiverged.Error()) && c.wasRestored():
	case l.level >= slog.LevelError && (contains("damaged") || contains("corrupted") || contains("have diverged") || contains("malformed") || contains("cannot be applied")):
		c.report("%s logs: %s", m.name, l.text())
	}
}

// violationsMax limits the violations recorded in a run. Later ones are usually consequences of the first.
const violationsMax = 10

// reportLocked records a violation. The caller holds c.mu.
func (c *Cluster) reportLocked(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); c.ctx.Err() == nil && len(c.violations) < violationsMax && !slices.Contains(c.violations, text) {
		c.violations = append(c.violations, text)
		c.journal.addEvent("violation: %s", text)
	}
}

func (c *Cluster) report(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reportLocked(format, args...)
}
