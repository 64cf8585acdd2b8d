package command_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warren/management/managementtest"
)

func TestListAndCloseConnections(t *testing.T) {
	n := managementtest.SampleNode()
	n.Bootstrap()
	rows := n.Do(t, "list_connections").Rows
	if len(rows) != len(n.OpenConnections) || rows[0]["user"] == nil {
		t.Fatalf("rows = %v, want one row with a user for each connection", rows)
	}
	pid, _ := rows[0]["pid"].(string)
	if strings.Contains(pid, " ") {
		t.Errorf("pid %q contains a space", pid)
	}
	first := n.OpenConnections[0]
	n.Do(t, "close_connection", pid, "bye")
	n.ClosedConnections = nil
	n.Do(t, "close_connection", first.Name, "bye")
	if want := first.Name + " on " + first.NodeID + ": bye"; !slices.Equal(n.ClosedConnections, []string{want}) {
		t.Errorf("closed %q, want %q", n.ClosedConnections, want)
	}
	n.ClosedConnections = nil
	wantAttempts, wantClosed := 0, 0
	for _, c := range n.OpenConnections {
		if c.VHost == "/" {
			wantAttempts++
		}
		if c.VHost == "/" && c.State != "gone" {
			wantClosed++
		}
	}
	if m := n.Do(t, "close_all_connections", "all go").Message; m != fmt.Sprintf("Closed %d connections", wantClosed) || len(n.ClosedConnections) != wantAttempts {
		t.Errorf("message = %q, want close attempts on %d connections", m, wantAttempts)
	}
	n.ClosedConnections = nil
	n.Do(t, "close_all_connections", "bye", "--global=true", "--limit=1")
	if len(n.ClosedConnections) != 1 {
		t.Errorf("closed %q, want one connection", n.ClosedConnections)
	}
}
