package command_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/management/managementtest"
)

func TestSetLogLevel(t *testing.T) {
	n := &managementtest.Node{State: meta.New()} // works before the cluster is initialized
	for _, level := range []string{"debug", "info", "notice", "warning", "error", "critical"} {
		n.Do(t, "set_log_level", level)
	}
	if want := []string{"log DEBUG", "log INFO", "log WARN", "log WARN", "log ERROR", "log ERROR"}; !slices.Equal(n.Calls, want) {
		t.Errorf("calls = %q, want %q", n.Calls, want)
	}
	n.Do(t, "set_log_level", "none")
	if _, err := n.Execute(t.Context(), "set_log_level", "loud"); err == nil || !strings.Contains(err.Error(), "level loud is not supported. Try one of debug, info, warning, error, none") {
		t.Errorf("unknown level: err = %v", err)
	}
	n.Err = errors.New("it stays")
	if _, err := n.Execute(t.Context(), "set_log_level", "info"); err == nil || !strings.Contains(err.Error(), "it stays") {
		t.Errorf("failing SetLogLevel: err = %v", err)
	}
}

func TestEnvironmentKeepsOrder(t *testing.T) {
	n := &managementtest.Node{}
	n.Bootstrap()
	rows := n.Do(t, "environment").Rows
	if len(rows) != 2 || rows[0]["key"] != "node_name" || rows[0]["value"] != "node1" || rows[1]["key"] != "heartbeat" {
		t.Errorf("rows = %v, want node_name, then heartbeat", rows)
	}
}
