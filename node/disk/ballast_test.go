package disk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestBallastIsReleasedOnFullDiskAndRestored(t *testing.T) {
	dir := t.TempDir()
	var free uint64
	m := newMeter(dir, &free)
	path := filepath.Join(dir, ballastFile)
	for _, c := range []struct {
		freeMiB uint64
		want    bool
	}{
		{60, false}, // a 20 MiB ballast would leave 40 MiB and raise the alarm
		{71, false}, // 51 MiB would not clear an alarm
		{74, true},
		{49, true},
		{21, true},
		{19, false},
		{39, false}, // too little free space to recreate the ballast
		{72, false},
		{74, true},
	} {
		free = c.freeMiB
		m.ReleaseBallast()
		m.RefillBallast()
		info, err := os.Stat(path)
		if (err == nil) != c.want || err == nil && info.Size() != 20*mib {
			t.Fatalf("with %d MiB free: %v, want ballast present = %v", c.freeMiB, info, c.want)
		}
	}
	reopened := newBallast(dir, 1<<30, 0)
	if reopened.size != 20*mib {
		t.Errorf("ballast size after restart = %d, want 20 MiB", reopened.size)
	}
}

func TestBallastFitsOneSnapshotAndOneLogFile(t *testing.T) {
	for _, c := range []struct{ size, memory, want int64 }{
		{1 << 40, 6 << 30, 352 * mib}, // capped at the bytes logged between two snapshots
		{1 << 40, 128 * mib, 288 * mib},
		{1 << 40, mib, 97*mib + mib/2},
		{10_000 * mib, 6 << 30, 200 * mib}, // a fraction of a small disk
		{40 * mib, 6 << 30, 0},
	} {
		b := newBallast(t.TempDir(), c.memory, 0)
		if got := b.targetSize(c.size); got != c.want {
			t.Errorf("on a disk of %d MiB, with %d MiB of bodies in memory: %d MiB, want %d", c.size/mib, c.memory/mib, got/mib, c.want/mib)
		}
	}
}

// An earlier build or a different setting may have left a ballast file of another size.
func TestBallastOfEarlierIncarnationIsResized(t *testing.T) {
	for _, c := range []struct{ existing, free, want int64 }{
		{50, 0, 20}, // shrinking needs no free space
		{20, 0, 20},
		{15, 56, 15},
		{15, 59, 20}, // growing by 5 MiB leaves 54 MiB, which exceeds the free space limit by the required margin
		{0, 72, 0},
		{0, 74, 20},
	} {
		dir := t.TempDir()
		path := filepath.Join(dir, ballastFile)
		if c.existing > 0 {
			if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, c.existing*mib)); err != nil {
				t.Fatal(err)
			}
		}
		m := newMeter(dir, new(uint64(c.free)))
		m.RefillBallast()
		size := int64(0)
		if info, err := os.Stat(path); err == nil {
			size = info.Size()
		}
		if size != c.want*mib || m.ballast.size != size {
			t.Errorf("existing %d MiB, %d MiB free: file size = %d MiB, recorded size = %d MiB", c.existing, c.free, size/mib, m.ballast.size/mib)
		}
	}
}
