//go:build unix

package scale

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/test/harness"
)

type meter struct {
	t *testing.T
	c *harness.Cluster

	mu           sync.Mutex
	peakResident [nodes]int64 // in bytes
}

func newMeter(t *testing.T, c *harness.Cluster) *meter {
	requireProc(t)
	return &meter{t: t, c: c}
}

func requireProc(t *testing.T) {
	if _, err := os.Stat("/proc/self/status"); err != nil {
		t.Skip("requires /proc")
	}
}

// sampleMemory reads the memory of all nodes every second until the test ends.
func (m *meter) sampleMemory() {
	ctx, cancel := context.WithCancel(m.t.Context())
	m.t.Cleanup(cancel)
	go func() {
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				m.memory()
			case <-ctx.Done():
				return
			}
		}
	}()
}

// memory returns each node's resident bytes, or 0 if it is not running.
func (m *meter) memory() (resident [nodes]int64) {
	for i := range resident {
		resident[i] = harness.Memory(m.c.Node(i+1).PID(), "VmRSS")
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, b := range resident {
		m.peakResident[i] = max(m.peakResident[i], b)
	}
	return resident
}

// peakMemory returns the highest resident memory seen on any node.
func (m *meter) peakMemory() (peak int64) {
	m.memory()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, b := range m.peakResident {
		peak = max(peak, b)
	}
	return peak
}

// cpuTime returns each node's CPU time since it started.
func (m *meter) cpuTime() (used [nodes]time.Duration) {
	for i := range used {
		used[i] = harness.CPUTime(m.c.Node(i + 1).PID())
	}
	return used
}

// cpuUtilization returns the fraction of a core that each node uses over the next d.
func (m *meter) cpuUtilization(d time.Duration) (share [nodes]float64) {
	before, begin := m.cpuTime(), time.Now()
	<-time.After(d)
	after, elapsed := m.cpuTime(), time.Since(begin)
	for i := range share {
		share[i] = float64(after[i]-before[i]) / float64(elapsed)
	}
	return share
}

// diskUsage returns each node's disk usage. Hard links count once.
func (m *meter) diskUsage() (used [nodes]int64) {
	for i := range used {
		used[i] = harness.DiskUsage(m.c.Node(i + 1).Dir())
	}
	return used
}

// readyTimeout bounds the wait for a restart.
const readyTimeout = 20 * time.Minute

// restartAll kills and restarts all nodes, and returns the time until all are ready.
func (m *meter) restartAll() time.Duration {
	for i := range nodes {
		m.c.Node(i + 1).Kill()
	}
	begin := time.Now()
	for i := range nodes {
		m.c.Node(i + 1).Start()
	}
	for i := range nodes {
		m.awaitReady(m.c.Node(i + 1))
	}
	return time.Since(begin)
}

func (m *meter) awaitReady(n *harness.Node) {
	deadline := time.Now().Add(readyTimeout)
	for {
		resp, err := http.Get(n.HTTP() + "/readyz")
		if err == nil {
			_, _ = io.Copy(io.Discard, resp.Body)
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return
			}
		}
		if time.Now().After(deadline) {
			m.t.Fatalf("%s was not ready after %v", n.Name(), readyTimeout)
		}
		<-time.After(20 * time.Millisecond)
	}
}

func (m *meter) reportGoal(what, got, want string, met bool) {
	verdict := "held"
	if !met {
		verdict = "MISSED"
	}
	m.logf("goal %-40s %-12s %-12s %s", what, got, want, verdict)
}

// logf prints immediately, because runs are long.
func (m *meter) logf(format string, args ...any) {
	fmt.Printf("%s  %s\n", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

func formatMiB(bytes [nodes]int64) string {
	var out []string
	for _, b := range bytes {
		out = append(out, strconv.FormatInt(b>>20, 10))
	}
	return strings.Join(out, " / ") + " MiB"
}
