package cpuload

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"
)

func writeFile(t *testing.T, file, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestScarcityFollowsTheMachineAndTheQuota(t *testing.T) {
	for name, c := range map[string]struct {
		quota              map[string]string
		user, idle, ioWait int
		load, want         float64
	}{
		"idle machine":       {nil, 10, 90, 0, 0.2, 0},
		"waiting for a disk": {nil, 10, 10, 80, 0.2, 0},
		"half-used machine":  {nil, 50, 50, 0, 0.2, 0.5},
		"busy neighbours":    {nil, 90, 10, 0, 0.2, 1},
		"all processors":     {nil, 10, 90, 0, 3.5, 1},
		"no quota":           {map[string]string{"cpu.max": "max 100000\n"}, 10, 90, 0, 0.2, 0},
		"quota of version 2": {map[string]string{"cpu.max": "25000 100000\n"}, 10, 90, 0, 0.2, 1},
		"quota of version 1": {map[string]string{"cpu.cfs_quota_us": "40000\n", "cpu.cfs_period_us": "100000\n"}, 10, 90, 0, 0.2, 0.5},
	} {
		proc, groups := t.TempDir(), t.TempDir()
		writeFile(t, proc+"/self/mountinfo", "30 24 0:26 / "+groups+" rw - cgroup2 cgroup2 rw\n")
		writeFile(t, proc+"/self/cgroup", "0::/pod/warren\n")
		for file, text := range c.quota {
			writeFile(t, groups+"/pod/"+file, text)
		}
		writeFile(t, proc+"/stat", "cpu  1000 0 0 1000 0 0 0 0 500 0\ncpu0 1 2 3 4\n")
		s := newSampler(proc, 4)
		writeFile(t, proc+"/stat", fmt.Sprintf("cpu  %d 0 0 %d %d 0 0 0 900 0\n", 1000+c.user, 1000+c.idle, c.ioWait))
		s.Sample(c.load)
		if got := s.Scarcity(); math.Abs(got-c.want) > 1e-9 {
			t.Errorf("%s: scarcity is %v, want %v", name, got, c.want)
		}
	}
}

func TestCPUIsScarceWithoutAMeasurement(t *testing.T) {
	s := newSampler(t.TempDir(), 4)
	if got := s.Scarcity(); got != 1 {
		t.Errorf("before a sample: scarcity is %v, want 1", got)
	}
	s.Sample(0)
	if got := s.Scarcity(); got != 1 {
		t.Errorf("without /proc/stat: scarcity is %v, want 1", got)
	}
}
