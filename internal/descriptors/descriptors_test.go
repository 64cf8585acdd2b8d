package descriptors

import (
	"math"
	"testing"
)

func TestThirdOfReserveStaysFree(t *testing.T) {
	const httpPorts = 4 // management and metrics, each with and without TLS
	for _, l := range []Limit{64, 256, 1024, 4096, 65536, 1 << 20, math.MaxInt32} {
		reserve := l.reserve()
		firstReserved, links := uintptr(uint64(l)-reserve), reserve/4
		if l.refusesClient(firstReserved-1) || !l.refusesClient(firstReserved) || l.RefusesLink(firstReserved) || !l.RefusesLink(firstReserved+uintptr(links)+3) {
			t.Errorf("limit %d: clients or links are refused at the wrong descriptor", l)
		}
		taken := links + uint64(l.StreamFiles()+httpPorts*l.HTTPConnections())
		if l.StreamFiles() < 1 || l.HTTPConnections() < 1 || taken > reserve/3*2 {
			t.Errorf("limit %d: %d stream files and %d HTTP connections; they and links use %d of %d reserved descriptors", l, l.StreamFiles(), l.HTTPConnections(), taken, reserve)
		}
	}
}
