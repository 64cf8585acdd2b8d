package server

import (
	"math"
	"os"
	"testing"
	"testing/fstest"
	"time"
)

func TestScarcityFollowsOnlyThisProcess(t *testing.T) {
	for name, c := range map[string]struct {
		schedstat  string // of each of two threads
		load, want float64
	}{
		"light load":     {"7 10000000 7", 0.2, 0},
		"some waiting":   {"7 125000000 7", 0.2, 0.5},
		"starved":        {"7 400000000 7", 0.2, 1},
		"all processors": {"7 0 7", 3.5, 1},
		"no statistics":  {"", 0.2, 0},
	} {
		s := newScarcitySampler(t.TempDir())
		s.processors = 4
		file := &fstest.MapFile{Data: []byte(c.schedstat)}
		if err := os.CopyFS(s.threadsDir, fstest.MapFS{"1/schedstat": file, "2/schedstat": file}); err != nil {
			t.Fatal(err)
		}
		s.sample(c.load, time.Second)
		if got := s.scarcity(); math.Abs(got-c.want) > 1e-9 {
			t.Errorf("%s: scarcity is %v, want %v", name, got, c.want)
		}
		s.sample(0, time.Second)
		if got := s.scarcity(); got != 0 {
			t.Errorf("%s: scarcity is still %v after an idle second", name, got)
		}
	}
}
