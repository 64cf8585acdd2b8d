package scenarios

import (
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/settings"
	"warren/storage/vfs"
)

const (
	smallDiskBytes  = 8 << 20 // other programs use most of it
	smallRoomBytes  = 500_000
	smallLimitBytes = 130_000
	fillingMessages = 70
	rebuildStarted  = "rebuilding the replica from its peers"
)

// injector is the simulated disk of a node.
type injector interface {
	Inject(func(op vfs.Op, name string) error)
}

// fullFollowers is a cluster whose last nodes, a minority, have had no room for the queues "kept" and "purged".
type fullFollowers struct {
	*fixture
	room    atomic.Int64 // for the files of each such node
	freeMin atomic.Int64
	kept    []string
}

func (f *fullFollowers) limitDisk(cfg *settings.Config) {
	files, dir := cfg.Files, cfg.DataDir
	free := func() int64 {
		return max(f.freeMin.Load(), f.room.Load()-bytesBelow(files, filepath.Join(dir, "groups")))
	}
	cfg.DiskFreeLimitBytes = smallLimitBytes
	cfg.Tuning.DiskSpace = func() (uint64, uint64) { return uint64(free()), smallDiskBytes }
	files.(injector).Inject(func(op vfs.Op, name string) error {
		if op != vfs.OpWrite && op != vfs.OpLink || free() > 0 {
			return nil
		}
		markers, _ := filepath.Glob(filepath.Join(dir, "groups", "*", "rebuild"))
		if len(markers) > 0 && filepath.Base(filepath.Dir(name)) == "wal" { // it reserves the space to drop a log
			return nil
		}
		return syscall.ENOSPC
	})
}

func simulateFullFollowers(t *testing.T, nodes int, test func(*fullFollowers), more ...func(*settings.Config)) {
	f := &fullFollowers{}
	f.room.Store(smallRoomBytes)
	configure := func(cfg *settings.Config) {
		cfg.Replicas = nodes
		withBodiesOnDisk(cfg)
		if int(cfg.Name[len("node")]-'0') > nodes/2+1 {
			f.limitDisk(cfg)
		}
	}
	simulate(t, nodes, func(inner *fixture) {
		f.fixture = inner
		f.DeclareQueue("kept", nil)
		f.DeclareQueue("purged", nil)
		test(f)
	}, append(more, configure)...)
}

func (f *fullFollowers) fill() {
	for i, body := range paddedBodies(fillingMessages, sharedBodyBytes) {
		if i%10 == 0 {
			f.Publish("", "kept", body)
			f.kept = append(f.kept, body)
			<-time.After(300 * time.Millisecond)
		} else {
			f.Publish("", "purged", body)
		}
	}
}

func (f *fullFollowers) purge() { f.Do("DELETE", "/api/queues/%2F/purged/contents", nil, nil) }

func (f *fullFollowers) awaitInLog(text string) {
	f.t.Helper()
	f.Await(text, func() bool { return strings.Contains(f.Log(), text) })
}

func (f *fullFollowers) requireRebuilds(want int) {
	f.t.Helper()
	if got := strings.Count(f.Log(), rebuildStarted); got != want {
		f.t.Fatalf("%d rebuilds, want %d", got, want)
	}
}

// requireRecovery requires that each full follower is rebuilt once, and can then be part of the majority.
func (f *fullFollowers) requireRecovery() {
	f.t.Helper()
	check(f.t, f.Heal())
	f.requireRebuilds(f.Size() / 2)
	for i := range f.Size() / 2 {
		f.Kill(f.Node(i))
	}
	f.Via = f.Size() - 1
	<-time.After(5 * time.Second)
	f.Publish("", "kept", "last")
	f.requireKept(slices.Concat(f.kept, []string{"last"}))
}

func TestFullFollowersAreRebuiltAfterAPurge(t *testing.T) {
	for _, nodes := range cases(3, 5) {
		simulateFullFollowers(t, nodes, func(f *fullFollowers) {
			f.fill()
			<-time.After(5 * time.Second)
			f.requireRebuilds(0)
			f.purge()
			f.requireRecovery()
		})
	}
}

func TestRebuildOfFullFollowerSurvivesPowerLossOfAllNodes(t *testing.T) {
	skipIfShort(t, "fills a disk")
	simulateFullFollowers(t, 3, func(f *fullFollowers) {
		f.fill()
		f.purge()
		f.awaitInLog(rebuildStarted)
		f.room.Store(2 * smallRoomBytes) // a node needs some space to start
		f.RestoreDisks(f.SnapshotDisks()...)
		f.requireRecovery()
	})
}

func TestRebuildOfFullFollowerWaitsForSpace(t *testing.T) {
	skipIfShort(t, "fills a disk")
	simulateFullFollowers(t, 3, func(f *fullFollowers) {
		f.fill()
		f.room.Store(0)
		f.purge()
		<-time.After(20 * time.Second)
		f.room.Store(smallRoomBytes)
		f.requireRecovery()
	})
}

// simulateReturnWith restarts a follower that has 600 kB of old messages and so much free space. It needs a snapshot with
// 700 kB of other messages, which does not fit beside them.
func simulateReturnWith(t *testing.T, freeBytes int64, test func(*fullFollowers)) {
	skipIfShort(t, "fills a disk")
	withShortLog := func(cfg *settings.Config) {
		cfg.Tuning.Limits.QueueSnapshotEntries, cfg.Tuning.Limits.QueueTrailingEntries = 20, 16
	}
	simulateFullFollowers(t, 3, func(f *fullFollowers) {
		f.room.Store(smallDiskBytes)
		for _, body := range paddedBodies(60, sharedBodyBytes) {
			f.Publish("", "purged", body)
		}
		check(f.t, f.Heal())

		restart := f.Kill(3)
		f.fill()
		f.room.Store(0)
		f.freeMin.Store(freeBytes)
		restart()
		f.awaitInLog("rejected a snapshot")
		test(f)
	}, withShortLog)
}

func TestFullFollowerIsRebuiltWithoutAnAlarm(t *testing.T) {
	simulateReturnWith(t, smallLimitBytes*5/4, func(f *fullFollowers) {
		f.purge()
		f.awaitInLog(rebuildStarted)
		f.room.Store(smallRoomBytes)
		f.requireRecovery()
	})
}

func TestFollowerIsRebuiltIfALargerCopyFitsInItsPlace(t *testing.T) {
	simulateReturnWith(t, 800_000, func(f *fullFollowers) {
		f.With(func(ch *amqp091.Channel) (err error) {
			for i := 0; i < 40 && err == nil; i++ {
				_, _, err = ch.Get("purged", true)
			}
			return err
		})
		f.awaitInLog(rebuildStarted)
		f.room.Store(smallDiskBytes)
		f.requireRecovery()
	})
}

func TestFollowerThatGetsRoomKeepsItsData(t *testing.T) {
	simulateReturnWith(t, smallLimitBytes*5/4, func(f *fullFollowers) {
		<-time.After(20 * time.Second) // the leader then pauses for seconds between its attempts
		f.freeMin.Store(1_400_000)
		f.awaitInLog("downloading a snapshot")
		check(f.t, f.Heal())
		f.requireRebuilds(0)
	})
}

func TestFullFollowerKeepsWhatRestoredDisksLack(t *testing.T) {
	skipIfShort(t, "fills a disk")
	simulateFullFollowers(t, 3, func(f *fullFollowers) {
		older := f.SnapshotDisks()
		f.fill()
		f.room.Store(0)
		f.RestoreDisks(older[:2]...)
		<-time.After(10 * time.Second)
		for range 2 * fillingMessages { // until the new log is the longer one
			f.Publish("", "kept", strings.Repeat("m", 1000))
		}
		<-time.After(10 * time.Second)
		f.requireRebuilds(0)
		f.room.Store(smallDiskBytes)
		f.awaitInLog("saved_in")
	})
}
