package raftgroup

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// raftLogger forwards Raft's log to log. Warnings and errors keep their level, and routine messages become
// debug.
func raftLogger(log *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Level: hclog.Off, Output: io.Discard})
	l.RegisterSink(raftSink{log})
	return l
}

// isRoutineLogMessage reports whether a message is harmless regardless of its level. Messages about an
// unresponsive peer are, because Raft logs them many times a second per group, and the lane already logs the
// failure once. So are messages about a new leader, which follow every restart, and about elections,
// which repeat in every group without a majority. The node logs an outage once, for all groups.
func isRoutineLogMessage(msg string) bool {
	for _, prefix := range []string{
		"failed to heartbeat", "failed to appendEntries", "failed to contact", "failed to make request", "peer has newer term",
		"heartbeat timeout reached", "Election timeout reached", "rejecting vote request", "rejecting pre-vote request",
	} {
		if strings.HasPrefix(msg, prefix) {
			return true
		}
	}
	return false
}

type raftSink struct{ log *slog.Logger }

// Accept is called for every message, regardless of its level.
func (s raftSink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	slogLevel := slog.LevelDebug
	switch {
	case isRoutineLogMessage(msg):
	case level == hclog.Warn:
		slogLevel = slog.LevelWarn
	case level == hclog.Error:
		slogLevel = slog.LevelError
	}
	// Raft's logger has no context.
	ctx := context.TODO()
	if !s.log.Enabled(ctx, slogLevel) {
		return
	}
	attrs := make([]any, 0, len(args))
	for i := 0; i+1 < len(args); i += 2 {
		key, _ := args[i].(string)
		value := args[i+1]
		if f, ok := value.(hclog.Format); ok && len(f) > 0 {
			if text, ok := f[0].(string); ok {
				value = fmt.Sprintf(text, f[1:]...)
			}
		}
		if key == "error" {
			key = "err"
		}
		attrs = append(attrs, key, value)
	}
	s.log.Log(ctx, slogLevel, "raft: "+msg, attrs...)
}
