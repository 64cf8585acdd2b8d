package scenarios

import (
	"math"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"warren/node/settings"
	"warren/storage/vfs"
	"warren/test/sim/linktest"
)

const sharedMessages, sharedBodyBytes = 30, 10_000

func paddedBodies(count, bytes int) []string {
	bodies := linktest.Numbered(count)
	for i := range bodies {
		bodies[i] += strings.Repeat(" ", bytes)
	}
	return bodies
}

func withBodiesOnDisk(cfg *settings.Config) {
	cfg.Tuning.Limits.BodyMemoryBytes, cfg.Tuning.Limits.ChunkBytes = 1, sharedBodyBytes
}

// shareFilesUntilAlarm fills the queues "kept" and "purged" side by side, and then raises all disk alarms.
func (f *fixture) shareFilesUntilAlarm(purgedArguments map[string]any) (bodies []string) {
	bodies = paddedBodies(sharedMessages, sharedBodyBytes)
	f.DeclareQueue("kept", nil)
	f.DeclareQueue("purged", purgedArguments)
	f.Bind("kept", "", "amq.fanout")
	f.Bind("purged", "", "amq.fanout")
	for _, body := range bodies {
		f.Publish("amq.fanout", "", body)
	}
	for i := range f.Size() {
		f.setDiskFreeLimit(f.Node(i), moreThanAnyDisk)
	}
	<-time.After(5 * time.Second)
	return bodies
}

func (f *fixture) requireKept(bodies []string) {
	f.t.Helper()
	if got := linktest.Bodies(f.Drain("kept", len(bodies))); !slices.Equal(got, bodies) {
		f.t.Fatal("the kept messages have changed")
	}
}

func TestRemediesForDiskAlarmFreeSpaceOnAllReplicas(t *testing.T) {
	type remedy struct {
		name      string
		arguments map[string]any
		apply     func(*fixture)
	}
	for _, r := range cases(
		remedy{"purge", nil, func(f *fixture) { f.Do("DELETE", "/api/queues/%2F/purged/contents", nil, nil) }},
		remedy{"consume", nil, func(f *fixture) { f.Drain("purged", sharedMessages) }},
		remedy{"expire", map[string]any{"x-message-ttl": int32(10_000)}, func(*fixture) { <-time.After(5 * time.Second) }},
	) {
		t.Run(r.name, func(t *testing.T) {
			var disks sync.Map // by node name: a function that returns the size of the groups' files
			watchDisk := func(cfg *settings.Config) {
				files, dir := cfg.Files, filepath.Join(cfg.DataDir, "groups")
				disks.Store(cfg.Name, func() int64 { return bytesBelow(files, dir) })
			}
			simulate(t, 3, func(f *fixture) {
				bodies := f.shareFilesUntilAlarm(r.arguments)
				r.apply(f)
				<-time.After(5 * time.Second)
				for name, measure := range disks.Range {
					if got := measure.(func() int64)(); got > sharedMessages*sharedBodyBytes*12/10 {
						f.t.Errorf("%s stores %d bytes for %d of messages", name, got, sharedMessages*sharedBodyBytes)
					}
				}
				f.restartEach(func() {})
				f.requireKept(bodies)
			}, withBodiesOnDisk, watchDisk)
		})
	}
}

// During an alarm, the disk accepts a given number of changes. It then stays as it is until the power fails.
func TestPowerLossAtEachStepOfFreeingSpace(t *testing.T) {
	skipIfShort(t, "restarts a node a hundred times")
	var changesLeft atomic.Pointer[atomic.Int64] // of the latest process
	countChanges := func(cfg *settings.Config) {
		left := &atomic.Int64{}
		left.Store(math.MaxInt64)
		changesLeft.Store(left)
		cfg.Tuning.DiskSpace = func() (free, size uint64) {
			if left.Load() < math.MaxInt32 { // the count has begun
				return 1 << 29, 1 << 40
			}
			return 1 << 39, 1 << 40
		}
		changes := []vfs.Op{vfs.OpCreate, vfs.OpWrite, vfs.OpSync, vfs.OpLink, vfs.OpRename, vfs.OpRemove, vfs.OpSyncDir}
		cfg.Files.(injector).Inject(func(op vfs.Op, _ string) error {
			if slices.Contains(changes, op) && left.Add(-1) < 0 {
				return syscall.ENOSPC
			}
			return nil
		})
	}
	simulate(t, 1, func(f *fixture) {
		bodies := f.shareFilesUntilAlarm(nil)
		f.setDiskFreeLimit(1, "1GB")
		<-time.After(2 * time.Second)
		f.Do("DELETE", "/api/queues/%2F/purged/contents?permanent=true", nil, nil)
		purged := f.SnapshotDisk(1)
		steps := int64(0)
		for interrupted := true; interrupted; steps++ {
			f.RestoreDisks(purged)
			check(f.t, f.Heal())
			left := changesLeft.Load()
			left.Store(steps)
			<-time.After(2 * time.Second)
			interrupted = left.Load() < 0
			f.RestoreDisks(f.SnapshotDisk(1))
			check(f.t, f.Heal())
			f.requireKept(bodies)
			f.AwaitReady("purged", 0)
		}
		if steps < sharedMessages {
			f.t.Errorf("%d changes cannot have copied the messages", steps)
		}
	}, withBodiesOnDisk, countChanges)
}
