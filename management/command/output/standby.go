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
	if len(st.Peer) > 0 {
		fmt.Fprintf(&b, "other cluster: %s\n", strings.Join(st.Peer, " "))
	}
	hasLag := st.Role == api.RoleStandby || st.LagSeconds > 0
	switch {
	case st.PointMs != 0:
		fmt.Fprintf(&b, "replication point: %s\n", time.UnixMilli(st.PointMs).UTC().Format("2006-01-02 15:04:05.000 UTC"))
	case hasLag:
		b.WriteString("replication point: none, because the first copy is incomplete\n")
	}
	if hasLag {
		fmt.Fprintf(&b, "lag: %.1f s, %d bytes\n", st.LagSeconds, st.LagBytes)
	}
	if st.Problem != "" {
		fmt.Fprintf(&b, "problem: %s\n", Printable(st.Problem))
	}
	return b.String()
}
