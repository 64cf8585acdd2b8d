//go:build unix

package scale

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"warren/test/harness/client"
)

// The CPU time of a list request must grow linearly with its length.
func TestListsOfClients(t *testing.T) {
	total := envInt("LISTED", 0)
	if total == 0 {
		t.Skip("run it with make bench NAME=lists")
	}
	c := startCluster(t)
	m := newMeter(t, c)
	if _, err := openChannel(t, c.URLs()[0]).QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	connect := func(count int) {
		parallelFor(count, func(_, i int) {
			if _, err := openChannel(t, c.URLs()[i%nodes]).Consume("q", "", true, false, false, false, nil); err != nil {
				t.Error(err)
			}
		})
	}
	paths, smallListTimes := []string{"/api/connections", "/api/channels", "/api/consumers"}, map[string]time.Duration{}
	connect(total / 10)
	for _, path := range paths {
		smallListTimes[path] = m.listCPUTime(path, total/10, 30)
	}
	connect(total - total/10)
	for _, path := range paths {
		largeListTime := m.listCPUTime(path, total, 3)
		m.logf("%s takes %v of CPU time for %d clients, and %v for %d", path, smallListTimes[path], total/10, largeListTime, total)
		m.reportGoal("growth of "+path, fmt.Sprintf("%.1f", largeListTime.Seconds()/smallListTimes[path].Seconds()), "<= 12", largeListTime <= 12*smallListTimes[path])
	}
}

// listCPUTime returns the mean CPU time, across all nodes, of a request for a list with at least the given
// number of items.
func (m *meter) listCPUTime(path string, items, rounds int) (used time.Duration) {
	before := m.cpuTime()
	for range rounds {
		var list []struct{}
		client.Guest(m.c.Node(1).HTTP()).WithClient(http.DefaultClient).Decode(m.t, http.StatusOK, http.MethodGet, path, nil, &list)
		if len(list) < items {
			m.t.Fatalf("%s has %d items, want at least %d", path, len(list), items)
		}
	}
	for i, after := range m.cpuTime() {
		used += after - before[i]
	}
	return (used / time.Duration(rounds)).Round(100 * time.Microsecond)
}
