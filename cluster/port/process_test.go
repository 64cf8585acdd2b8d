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
		const limit, attempts = probeTimeout + probeConnectTimeout, 10
		fastest := time.Hour // a busy machine delays some attempts
		for i := 0; i < attempts && fastest > limit; i++ {
			m.incarnations.set(id, peerProcess{restartedPort.OwnIncarnation() ^ 1, c.oldAddr})
			begin := time.Now()
			if err := m.checkIncarnation(t.Context(), id, restartedPort.OwnIncarnation(), restartedPort.Addr().String()); err != nil {
				t.Errorf("%s: %v", c.name, err)
			}
			fastest = min(fastest, time.Since(begin))
		}
		if fastest > limit {
			t.Errorf("%s: the fastest attempt took %s", c.name, fastest)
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
