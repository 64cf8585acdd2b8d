package output

import (
	"fmt"
	"strings"
	"time"

	"warren/management/api"
)

// Standby returns the lines that describe a cluster's role in standby replication.
func Standby(st *api.Standby) string {
	var b strings.Builder
	fmt.Fprintf(&b, "role: %s\n", st.Role)
	if st.Test {
		b.WriteString("test: this cluster serves its copy, runs no links, and does not stop the real primary\n")
	}
	if len(st.Peer) > 0 {
		fmt.Fprintf(&b, "other cluster: %s\n", strings.Join(st.Peer, " "))
	}
	if st.PeerID != "" {
		fmt.Fprintf(&b, "its ID: %s\n", Printable(st.PeerID))
	}
	if len(st.Learned) > 0 {
		fmt.Fprintf(&b, "its other nodes: %s\n", Printable(strings.Join(st.Learned, " ")))
	}
	for _, node := range st.Unreachable {
		fmt.Fprintf(&b, "unreachable node: %s\n", Printable(node))
	}
	hasLag := st.Role == api.RoleStandby || st.LagSeconds > 0
	switch {
	case st.PointMs != 0:
		fmt.Fprintf(&b, "replication point: %s\n", time.UnixMilli(st.PointMs).UTC().Format("2006-01-02 15:04:05.000 UTC"))
	case st.IncompleteSinceMs != 0:
		since := time.UnixMilli(st.IncompleteSinceMs).UTC().Format("2006-01-02 15:04:05 UTC")
		fmt.Fprintf(&b, "replication point: none, because disk space ran out and the copy is incomplete: it may lack any message that the primary has received, moved or dead-lettered since %s\n", since)
	case hasLag:
		b.WriteString("replication point: none, because the first copy is incomplete\n")
	}
	if hasLag {
		fmt.Fprintf(&b, "lag: %.1f s, %d bytes\n", st.LagSeconds, st.LagBytes)
	}
	for _, c := range st.Standbys {
		b.WriteString(standbyOfPrimary(c))
	}
	for _, c := range st.OtherPrimaries {
		fmt.Fprintf(&b, "other primary: %s\n", Printable(c.Label()))
	}
	if st.Problem != "" {
		fmt.Fprintf(&b, "problem: %s\n", Printable(st.Problem))
	}
	return b.String()
}

func standbyOfPrimary(c api.OtherCluster) string {
	text := fmt.Sprintf("standby: %s\n  lag: %.1f s\n", Printable(c.Label()), c.LagSeconds)
	if c.FirstCopy {
		text += "  its copy is incomplete\n"
	}
	if c.Problem != "" {
		text += fmt.Sprintf("  problem: %s\n", Printable(c.Problem))
	}
	return text
}
