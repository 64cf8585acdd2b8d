package disk

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"warren/node/settings"
)

// newMeter measures a disk of 1000 MiB, whose limit is 50 MiB.
func newMeter(dir string, freeMiB *uint64) *Meter {
	return &Meter{
		slog: slog.New(slog.DiscardHandler), ballast: newBallast(dir, 1<<30, 0), filesMax: unlimited,
		Stat: func() (free, size uint64, _ error) { return *freeMiB * mib, 1000 * mib, nil },
	}
}

func TestMeterMeasuresTheRealDisk(t *testing.T) {
	s := NewMeter(&settings.Config{DataDir: t.TempDir()}, nil).Measure()
	if s.IsUnknown || s.Free == 0 || s.Free > s.Size {
		t.Errorf("space = %+v", s)
	}
}

func TestAFileSystemWithoutASizeHasRoom(t *testing.T) {
	m := newMeter(t.TempDir(), nil)
	m.Stat = func() (free, size uint64, _ error) { return 0, 0, nil }
	m.SetLimit(2 << 30)
	if s := m.Measure(); s.IsLow() {
		t.Errorf("space = %+v", s)
	}
}

func TestFewInodesAreLow(t *testing.T) {
	m := newMeter(t.TempDir(), new(uint64(900)))
	for _, c := range []struct {
		free, total uint64
		want        bool
	}{{128, 1e6, false}, {127, 1e6, true}, {30, 200, false}, {0, 200, true}, {0, 0, false}} {
		m.inodes = func() (free, total uint64) { return c.free, c.total }
		if got := m.Measure().IsLow(); got != c.want {
			t.Errorf("with %d of %d inodes free: low = %t", c.free, c.total, got)
		}
	}
}

func TestARefusedWriteRevealsAQuota(t *testing.T) {
	dir, free, refusals := t.TempDir(), uint64(700), uint64(0)
	m := newMeter(dir, &free)
	m.Writes = func() (int64, uint64) { return 0, refusals }
	m.RefillBallast()
	m.NoteStored(180 * mib)

	refusals++
	if m.ReleaseBallast(); m.Measure().IsLow() || m.ballast.size == 0 {
		t.Fatalf("a refusal whose cause has gone leaves %+v", m.Measure())
	}

	refusals++
	m.ballast.path = filepath.Join(dir, "missing", ballastFile) // the probe fails
	if m.ReleaseBallast(); !m.Measure().IsLow() || m.ballast.size != 0 {
		t.Fatalf("a lasting refusal leaves %+v, and a ballast of %d", m.Measure(), m.ballast.size)
	}

	free += 100
	if s := m.Measure(); s.Free != 100*mib || s.Size != 200*mib {
		t.Errorf("after consumers have freed 100 MiB: %+v", s)
	}

	free -= 90
	m.ballast.path, m.probedAt = filepath.Join(dir, ballastFile), time.Time{}
	if m.RefillBallast(); m.Measure().Free != 710*mib {
		t.Errorf("after the quota was raised: %+v", m.Measure())
	}
	if info, err := os.Stat(m.ballast.path); err == nil && info.Size() != m.ballast.size {
		t.Errorf("the probe has left a file of %d bytes", info.Size())
	}
}

func TestFilesInMemoryFitBesideTheWatermark(t *testing.T) {
	m := newMeter(t.TempDir(), new(uint64(1000)))
	m.traits.IsInMemory = true
	m.SetMemory(200*mib, 120*mib)
	if got := m.pagedMax(); got > 80*mib || got < 20*mib {
		t.Errorf("transient queues may page out %d MiB", got/mib)
	}

	m.filesMax = 100 * mib
	m.NoteStored(97 * mib)
	if s := m.Measure(); !s.IsLow() {
		t.Errorf("space = %+v", s)
	}
}

func TestLagCountsWritesUntilTheyShow(t *testing.T) {
	var l lag
	start := time.Now()
	for _, c := range []struct {
		name    string
		seconds time.Duration
		lagSample
		want int64
	}{
		{"at the start", 0, lagSample{free: 900}, 0},
		{"a replica opens", 1, lagSample{free: 900, stored: 500}, 0},
		{"later", 40, lagSample{free: 900, stored: 500}, 0},
		{"much later", 80, lagSample{free: 900, stored: 500}, 0},
		{"messages pass through", 81, lagSample{free: 900, stored: 500, written: 1000}, 0},
		{"a backlog grows", 82, lagSample{free: 900, stored: 800, written: 1300}, 300},
		{"a part shows", 100, lagSample{free: 700, stored: 800, written: 1300}, 100},
		{"it is purged", 101, lagSample{free: 700, written: 1300}, 0},
	} {
		if got := l.unshown(start.Add(c.seconds*time.Second), c.lagSample); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
}
