package port

import (
	"net"
	"testing"
	"time"

	"warren/cluster/clustertest"
)

// A restarted node is admitted after a bounded delay, regardless of the state of its previous process's
// address.
func TestRestartedNodeAdmittedQuickly(t *testing.T) {
	silentListener, err := net.Listen("tcp", "127.0.0.1:0")
	clustertest.Must(t, err)
	defer silentListener.Close()
	closedListener, err := net.Listen("tcp", "127.0.0.1:0")
	clustertest.Must(t, err)
	closedListener.Close()
	restartedPort := openPort(t)
	for _, c := range []struct{ name, oldAddr string }{
		{"the same address", restartedPort.Addr().String()},
		{"old address refuses", closedListener.Addr().String()},
		{"old address is silent", silentListener.Addr().String()},
	} {
		m := openPort(t)
		id := restartedPort.id.Get().ID
		m.incarnations.set(id, peerProcess{restartedPort.OwnIncarnation() ^ 1, c.oldAddr})
		begin := time.Now()
		if err := m.checkIncarnation(t.Context(), id, restartedPort.OwnIncarnation(), restartedPort.Addr().String()); err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
		if took := time.Since(begin); took > probeTimeout+probeConnectTimeout {
			t.Errorf("%s: took %s", c.name, took)
		}
		if got := m.incarnations.get(id); got != (peerProcess{restartedPort.OwnIncarnation(), restartedPort.Addr().String()}) {
			t.Errorf("%s: recorded process = %+v", c.name, got)
		}
	}
}

func TestDuplicateReportsMustPersist(t *testing.T) {
	r := newIncarnationTable(nil)
	if r.recordDuplicateReport() {
		t.Error("a single report was trusted")
	}
	r.firstReport = r.firstReport.Add(-duplicateMin)
	if !r.recordDuplicateReport() {
		t.Error("reports lasting duplicateMin were not trusted")
	}
	r.lastReport = r.lastReport.Add(-2 * duplicateGapMax)
	if r.recordDuplicateReport() {
		t.Error("reports before a long gap were counted")
	}
}
