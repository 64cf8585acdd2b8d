package raftgroup

import (
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"warren/internal/simtime"
	"warren/storage/raftlog"
	"warren/storage/vfs"
)

// causalLog is one of several logs in a WAL. The data of an entry name its cause.
type causalLog struct {
	guardedLog
	t    *testing.T
	next uint64
}

func withCausalLogs(t *testing.T, test func(a, b *causalLog)) {
	simtime.Test(t, func(t *testing.T) {
		o := raftlog.Options{Log: slog.New(slog.DiscardHandler), Fatal: func(err error) { t.Error(err) }, FileBytes: 64 << 10}
		wal, err := raftlog.OpenWAL(vfs.NewMem(), "/wal", o)
		if err != nil {
			t.Fatal(err)
		}
		defer wal.Close()

		ends := new(LogEnds)
		open := func(gid uint64) *causalLog {
			log, err := wal.Group(gid)
			if err != nil {
				t.Fatal(err)
			}
			ends.set(Cause{Group: gid})
			g := &Group{gid: gid, env: Environment{LogEnds: ends}, opts: Options{Causes: parseCause}, stores: &groupStores{log: log}}
			return &causalLog{guardedLog{log, g, &raftRun{laggingLogs: map[uint64]bool{}}}, t, 1}
		}
		test(open(1), open(2))
	})
}

func parseCause(data []byte) []Cause {
	c := Cause{Term: 1}
	if _, err := fmt.Sscanf(string(data), "%d:%d", &c.Group, &c.Index); err != nil {
		return nil
	}
	return []Cause{c}
}

// store stores an entry for each "GROUP:INDEX" or "", and returns how long that took.
func (l *causalLog) store(causes ...string) time.Duration {
	var logs []*raft.Log
	for _, c := range causes {
		logs = append(logs, &raft.Log{Index: l.next, Term: 1, Data: []byte(c)})
		l.next++
	}

	start := time.Now()
	if _, err := l.storeAfterCauses(logs, false); err != nil {
		l.t.Error(err)
	}
	return time.Since(start)
}

// wantLast checks the end of the log, with the entries that only await a sync.
func (l *causalLog) wantLast(want uint64) {
	l.t.Helper()
	synctest.Wait()
	if end, _ := l.group.env.LogEnds.lacks(Cause{Group: l.group.gid}); end.Index != want {
		l.t.Errorf("the log of group %d ends at %d, want %d", l.group.gid, end.Index, want)
	}
}

func TestEntryIsStoredAfterItsCause(t *testing.T) {
	withCausalLogs(t, func(a, b *causalLog) {
		go a.store("", "2:1", "")
		a.wantLast(1)
		b.store("")
		a.wantLast(3)
	})
}

func TestWritesThatCauseEachOtherDoNotDeadlock(t *testing.T) {
	withCausalLogs(t, func(a, b *causalLog) {
		go a.store("", "2:1", "2:2")
		if took := b.store("1:1", "1:2", "1:3"); took > 0 {
			b.t.Errorf("the write waited for %v", took)
		}
		a.wantLast(3)
	})
}

func TestCauseWithoutReplicaIsNotAwaited(t *testing.T) {
	withCausalLogs(t, func(a, _ *causalLog) {
		if took := a.store("3:1"); took > 0 {
			a.t.Errorf("the write waited for %v", took)
		}
	})
}

func TestStoppedLogDelaysOthersOnlyOnceUntilItCatchesUp(t *testing.T) {
	withCausalLogs(t, func(a, b *causalLog) {
		if took := a.store("2:1", "2:2") + a.store("2:3"); took != followerPatience.standstill {
			a.t.Errorf("two writes waited for %v, want one timeout", took)
		}

		b.store("", "", "", "")
		a.store("2:4")
		go a.store("2:5")
		a.wantLast(4)
		b.store("")
		a.wantLast(5)
	})
}

func TestLogThatCatchesUpDelaysAWriteOnlyUntilItsDeadline(t *testing.T) {
	withCausalLogs(t, func(a, b *causalLog) {
		took := make(chan time.Duration, 1)
		go func() { took <- a.store("2:1000") }()
		for len(took) == 0 {
			b.store("")
			<-time.After(followerPatience.standstill / 4)
		}
		if got := <-took; got != followerPatience.write {
			a.t.Errorf("the write waited for %v, want %v", got, followerPatience.write)
		}
	})
}
