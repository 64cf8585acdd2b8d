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
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	clustertest.Must(t, err)
	defer silent.Close()
	gone, err := net.Listen("tcp", "127.0.0.1:0")
	clustertest.Must(t, err)
	gone.Close()
	next := openPort(t)
	for _, c := range []struct{ name, oldAddr string }{
		{"the same address", next.Addr().String()},
		{"old address refuses", gone.Addr().String()},
		{"old address is silent", silent.Addr().String()},
	} {
		m := openPort(t)
		id := next.id.Get().ID
		m.incarnations.set(id, peerProcess{next.OwnIncarnation() ^ 1, c.oldAddr})
		begin := time.Now()
		if err := m.checkIncarnation(t.Context(), id, next.OwnIncarnation(), next.Addr().String()); err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
		if took := time.Since(begin); took > probeTimeout+probeConnectTimeout {
			t.Errorf("%s: took %s", c.name, took)
		}
		if known := m.incarnations.get(id); known != (peerProcess{next.OwnIncarnation(), next.Addr().String()}) {
			t.Errorf("%s: recorded process = %+v", c.name, known)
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
