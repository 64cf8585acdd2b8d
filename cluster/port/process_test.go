package port

import (
	"testing"
	"time"

	"warren/cluster/clustertest"
)

// A restarted node is admitted after a bounded delay, regardless of the state of its previous process's
// address.
func TestRestartedNodeAdmittedQuickly(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		const newAddr, refusingAddr, silentAddr = "192.0.2.1:1", "192.0.2.2:1", "192.0.2.3:1"
		network := pipeNetwork{}
		_, err := network.Listen(t.Context(), silentAddr)
		clustertest.Must(t, err)
		restartedPort, m := openPortOn(t, network, newAddr), openPortOn(t, network, "192.0.2.4:1")
		id, incarnation := restartedPort.id.Get().ID, restartedPort.OwnIncarnation()
		for _, c := range []struct{ name, oldAddr string }{
			{"the same address", newAddr},
			{"old address refuses", refusingAddr},
			{"old address is silent", silentAddr},
		} {
			m.incarnations.set(id, peerProcess{incarnation + 1, c.oldAddr})
			begin := time.Now()
			if err := m.checkIncarnation(t.Context(), id, incarnation, newAddr); err != nil {
				t.Errorf("%s: %v", c.name, err)
			}
			if took := time.Since(begin); took > probeTimeout+probeConnectTimeout {
				t.Errorf("%s: the check took %s", c.name, took)
			}
			if got := m.incarnations.get(id); got != (peerProcess{incarnation, newAddr}) {
				t.Errorf("%s: recorded process = %+v", c.name, got)
			}
		}
	})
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
