package raftgroup

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
)

func TestRaftLoggerDemotesRoutineErrors(t *testing.T) {
	for msg, want := range map[string]string{
		"failed to take snapshot":                       "level=ERROR",
		"failed to heartbeat to":                        "level=DEBUG",
		"Election timeout reached, restarting election": "level=DEBUG",
		"heartbeat timeout reached, starting election":  "level=DEBUG",
		"peer has newer term, stopping replication":     "level=DEBUG",
	} {
		var out bytes.Buffer
		raftLogger(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug}))).Error(msg, "peer", "b2")
		if !strings.Contains(out.String(), want) || !strings.Contains(out.String(), "peer=b2") {
			t.Errorf("%q: got %s want %s", msg, out.String(), want)
		}
	}
}
