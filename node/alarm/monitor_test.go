package alarm

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/management/api"
	"warren/node/disk"
	"warren/node/memory"
	"warren/node/settings"
)

func meterOf(t *testing.T, measure func() (free, size uint64, ok bool)) *disk.Meter {
	c := settings.Config{DataDir: t.TempDir(), BallastBytes: 1}
	c.Tuning.DiskSpace = func() (free, size uint64) { return 0, 0 } // which leaves out the inodes of the real disk
	m := disk.NewMeter(&c, slog.New(slog.DiscardHandler))
	m.Stat = func() (free, size uint64, err error) {
		free, size, ok := measure()
		if !ok {
			err = errors.ErrUnsupported
		}
		return free, size, err
	}
	return m
}

func roomyMeter(t *testing.T) *disk.Meter {
	return meterOf(t, func() (uint64, uint64, bool) { return 1 << 40, 1 << 40, true })
}

func TestAlarmIgnoresChangingMeasurements(t *testing.T) {
	used := uint64(700)
	m := &Monitor{
		totalMemory: 1000, memoryFraction: 0.6,
		MemoryUsed: func() (uint64, bool) { return used, true },
		meter:      meterOf(t, func() (uint64, uint64, bool) { return 1 << 40, 1 << 40, true }),
	}
	for _, c := range []struct {
		used uint64
		want bool
	}{{700, true}, {710, false}, {900, false}, {100, true}, {200, false}} {
		used = c.used
		if _, changed := m.poll(); changed != c.want {
			t.Errorf("with %d bytes used: changed = %v, want %v", c.used, changed, c.want)
		}
	}
}

func TestAlarmHysteresis(t *testing.T) {
	var used, free uint64
	m := &Monitor{
		totalMemory: 1000 << 20, memoryFraction: 0.6,
		MemoryUsed: func() (uint64, bool) { return used, true },
		meter:      meterOf(t, func() (uint64, uint64, bool) { return free, 100 << 30, true }),
	}
	for _, c := range []struct {
		usedMiB, freeMiB uint64
		want             string
	}{
		{100, 5000, ""},
		{601, 5000, "memory"},
		{580, 5000, "memory"},
		{560, 5000, ""},
		{590, 5000, ""},
		{100, 2000, "disk"},
		{700, 2100, "memory: 700 MiB used, the limit is 600 MiB; low on disk"},
		{100, 2100, "disk"},
		{100, 2200, ""},
	} {
		used, free = c.usedMiB<<20, c.freeMiB<<20
		if got := pollReason(m); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("with %d MiB used and %d MiB free: %q, want %q", c.usedMiB, c.freeMiB, got, c.want)
		}
	}
}

func TestDefaultLimitOnSmallDisk(t *testing.T) {
	m := &Monitor{
		MemoryUsed: func() (uint64, bool) { return 0, true },
		meter:      meterOf(t, func() (uint64, uint64, bool) { return 1 << 30, 10 << 30, true }),
	}
	if got := pollReason(m); got != "" {
		t.Errorf("alarm with 1 of 10 GiB free: %s", got)
	}
	m.meter.SetLimit(2 << 30)
	if got := pollReason(m); got == "" {
		t.Error("no alarm below the configured limit")
	}
}

func TestFailedMeasurementRaisesNoAlarm(t *testing.T) {
	m := &Monitor{
		memoryBytes: 1,
		MemoryUsed:  func() (uint64, bool) { return 0, false },
		meter:       meterOf(t, func() (uint64, uint64, bool) { return 0, 0, false }),
	}
	m.meter.SetLimit(1 << 40)
	if got := pollReason(m); got != "" {
		t.Error(got)
	}
}

func TestAlarmStaysRaisedWhileMeasurementFails(t *testing.T) {
	var used, free uint64
	readable := true
	m := &Monitor{
		totalMemory: 1000 << 20, memoryFraction: 0.6,
		MemoryUsed: func() (uint64, bool) { return used, readable },
		meter: meterOf(t, func() (uint64, uint64, bool) {
			if !readable {
				return 0, 0, false
			}
			return free, 100 << 30, true
		}),
	}
	for _, c := range []struct {
		name             string
		usedMiB, freeMiB uint64
		readable         bool
		memory, disk     bool
		changed          bool
	}{
		{"within limits", 100, 5000, true, false, false, false},
		{"unreadable", 900, 100, false, false, false, false},
		{"low memory", 700, 5000, true, true, false, true},
		{"unreadable", 0, 0, false, true, false, true},
		{"still unreadable", 0, 0, false, true, false, false},
		{"low disk instead", 100, 100, true, false, true, true},
		{"unreadable", 0, 0, false, false, true, true},
		{"within limits", 100, 5000, true, false, false, true},
	} {
		used, free, readable = c.usedMiB<<20, c.freeMiB<<20, c.readable
		alarm, changed := m.poll()
		reason := alarm.Text
		if alarm.Memory != c.memory || alarm.Disk != c.disk || changed != c.changed {
			t.Errorf("%s: %q, changed = %v", c.name, reason, changed)
		}
		if (reason != "" && !c.readable) != strings.Contains(reason, "cannot be read") {
			t.Errorf("%s: reason %q must mention a failed measurement exactly if there is one", c.name, reason)
		}
	}
	used, readable = 700<<20, true
	m.poll()
	readable = false
	m.totalMemory = 0 // removes the limit
	if reason := pollReason(m); reason != "" {
		t.Errorf("reason without a limit = %q, want none", reason)
	}
}

func TestSystemMemoryMeasurements(t *testing.T) {
	if memory.Total() < 64<<20 {
		t.Errorf("total memory = %d bytes, want at least 64 MiB", memory.Total())
	}
	if used, ok := memory.Used(); !ok || used < 1<<20 {
		t.Errorf("Used() = %d, %v; want at least 1 MiB", used, ok)
	}
}

func TestSoftLimitFollowsMemoryLimit(t *testing.T) {
	softLimit := uint64(1)
	m := &Monitor{meter: roomyMeter(t), totalMemory: 2000 << 20, setSoftLimit: func(bytes uint64) { softLimit = bytes }}
	for _, c := range []struct {
		fraction float64
		bytes    uint64
		wantMiB  uint64
	}{
		{0.6, 0, 1020},
		{0.6, 1000 << 20, 850},
		{0, 0, 1700},
		{0.6, 100 << 20, 85},
		{0.6, 50 << 20, 1700},
	} {
		m.setMemoryLimit(c.fraction, c.bytes)
		if softLimit>>20 != c.wantMiB {
			t.Errorf("with a limit of %v or %d bytes: soft limit = %d MiB, want %d", c.fraction, c.bytes, softLimit>>20, c.wantMiB)
		}
	}
}

func pollReason(m *Monitor) string {
	alarm, _ := m.poll()
	return alarm.Text
}

func TestDiskLimitRelativeToMemory(t *testing.T) {
	c := settings.Default()
	c.DataDir, c.DiskFreeLimitMemory = t.TempDir(), 0.5
	m := New(&c, roomyMeter(t), nil)
	if m.totalMemory == 0 {
		t.Skip("total memory is unknown")
	}
	if _, _, got := m.Limits(); got != m.totalMemory/2 {
		t.Errorf("disk limit = %d, want half of %d", got, m.totalMemory)
	}
	c.DiskFreeLimitBytes = 7
	if _, _, got := New(&c, roomyMeter(t), nil).Limits(); got != 7 {
		t.Errorf("disk limit = %d, want the configured 7", got)
	}
}

func TestEnvironmentShowsChangedLimits(t *testing.T) {
	m := &Monitor{meter: meterOf(t, func() (uint64, uint64, bool) { return 1 << 30, 10 << 30, true })}
	m.setMemoryLimit(0, 7<<20)
	var c settings.Config
	c.MemoryHighWatermark, c.MemoryHighWatermarkBytes, c.DiskFreeLimitBytes = m.Limits()
	all := c.Environment()
	for _, want := range []api.Setting{
		{Key: "vm_memory_high_watermark.absolute", Value: "7340032"},
		{Key: "disk_free_limit.absolute", Value: "536870912"}, // the default: a twentieth of the disk
	} {
		if !slices.Contains(all, want) {
			t.Errorf("the environment lacks %v: %v", want, all)
		}
	}
}

func TestFastWriterIsNoticedAtTheLimit(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		start := time.Now()
		freeMiB := func() uint64 { return uint64(max(0, 900-time.Since(start).Milliseconds())) }
		m := &Monitor{wake: make(chan struct{}, 1), meter: meterOf(t, func() (uint64, uint64, bool) { return freeMiB() << 20, 1000 << 20, true })}
		go m.watchDisk(t.Context())
		<-m.wake
		if got := freeMiB(); got < 40 || got >= 50 {
			t.Errorf("the alarm was checked with %d MiB free", got)
		}
	})
}
