package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// tailLines is how many lines of the nodes' logs Log returns.
const tailLines = 1500

// journal collects the timeline of the faults and the nodes' logs. It formats log
// records only when they are read, which most runs never do.
type journal struct {
	startedAt time.Time
	forbidden atomic.Pointer[string] // see ForbidInLog

	mu       sync.Mutex
	timeline []string
	lines    []logLine
}

type logLine struct {
	at      time.Time
	source  string
	level   slog.Level
	message string
	context []slog.Attr // attributes added with Logger.With
	attrs   []slog.Attr
}

// addEvent adds an event to both the timeline and the log lines.
func (j *journal) addEvent(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	j.add(logLine{at: time.Now(), source: "=====", message: text})
	j.mu.Lock()
	defer j.mu.Unlock()
	j.timeline = append(j.timeline, fmt.Sprintf("%8.3f %s", time.Since(j.startedAt).Seconds(), text))
}

func (j *journal) add(l logLine) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, l)
	if len(j.lines) > 2*tailLines {
		j.lines = slices.Delete(j.lines, 0, tailLines)
	}
}

// String formats the timeline and the latest log lines, with times in seconds since the start.
func (j *journal) String() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	var b strings.Builder
	fmt.Fprintf(&b, "timeline:\n%s\nlogs:\n", strings.Join(j.timeline, "\n"))
	for _, l := range j.lines[max(0, len(j.lines)-tailLines):] {
		fmt.Fprintf(&b, "%8.3f %s %s %s\n", l.at.Sub(j.startedAt).Seconds(), l.source, l.level, l.text())
	}
	return b.String()
}

func (l *logLine) text() string {
	s := l.message
	for _, a := range slices.Concat(l.context, l.attrs) {
		if a.Key != "node" || a.Value.String() != l.source {
			s += " " + a.String()
		}
	}
	return s
}

// value returns the value of an attribute, or "".
func (l *logLine) value(key string) string {
	for _, a := range slices.Concat(l.context, l.attrs) {
		if a.Key == key {
			return a.Value.String()
		}
	}
	return ""
}

// ForbidInLog makes it a violation for a node to log secret.
func (c *Cluster) ForbidInLog(secret string) { c.journal.forbidden.Store(&secret) }

// logHandler is the slog.Handler of one process.
type logHandler struct {
	cluster *Cluster
	machine *machine
	process *process
	context []slog.Attr
}

// Enabled implements slog.Handler. A process that has crashed logs nothing.
func (h *logHandler) Enabled(context.Context, slog.Level) bool { return !isClosed(h.process.detached) }

// Handle implements slog.Handler. It drops debug lines, except those that the cluster watches.
func (h *logHandler) Handle(_ context.Context, r slog.Record) error {
	watched := isWatched(r.Message)
	if r.Level < slog.LevelInfo && !watched {
		return nil
	}
	l := logLine{at: r.Time, source: h.machine.name, level: r.Level, message: r.Message, context: h.context}
	l.attrs = slices.AppendSeq(make([]slog.Attr, 0, r.NumAttrs()), r.Attrs)
	h.cluster.noteLeaderChange(&l)
	h.cluster.journal.add(l)
	if secret := h.cluster.journal.forbidden.Load(); secret != nil && strings.Contains(l.text(), *secret) {
		h.cluster.report("%s logs a secret: %s", h.machine.name, l.text())
	}
	if watched {
		h.cluster.watchLine(h.machine, h.process, &l)
	}
	if r.Level >= slog.LevelWarn {
		h.cluster.inspectLine(h.machine, &l)
	}
	return nil
}

func (h *logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	clone := *h
	clone.context = slices.Concat(h.context, attrs)
	return &clone
}

// WithGroup implements slog.Handler. Keys stay unqualified.
func (h *logHandler) WithGroup(string) slog.Handler { return h }
