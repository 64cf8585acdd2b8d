package background

import (
	"context"
	"sync"
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/internal/tuning"
	"warren/storage/vfs"
)

const testStepBytes = 1 << 10

// fixture is a running Scheduler in simulated time.
type fixture struct {
	*Scheduler
	t     *testing.T
	mem   *vfs.Mem
	files vfs.FS
	stop  func()

	mu      sync.Mutex
	flushes int
}

func runFixture(t *testing.T, test func(*testing.T, *fixture)) {
	t.Helper()
	runFixtureOn(t, func(mem *vfs.Mem) vfs.FS { return mem }, func(*Scheduler) {}, test)
}

func runFixtureOn(t *testing.T, wrap func(*vfs.Mem) vfs.FS, configure func(*Scheduler), test func(*testing.T, *fixture)) {
	t.Helper()
	simtime.Test(t, func(t *testing.T) {
		fx := &fixture{t: t, mem: vfs.NewMem()}
		fx.Scheduler = New(wrap(fx.mem))
		fx.Tune(tuning.Limits{ChunkBytes: testStepBytes})
		configure(fx.Scheduler)
		fx.SetUrgent(false)
		fx.files = fx.Files(Bodies)
		fx.onFlush(func() error { return nil })

		ctx, cancel := context.WithCancel(t.Context())
		var work sync.WaitGroup
		work.Go(func() { fx.Run(ctx) })
		fx.stop = func() { cancel(); work.Wait() }
		defer fx.stop()
		test(t, fx)
	})
}

// onFlush makes each WriteOut return the result of do, and counts the calls.
func (fx *fixture) onFlush(do func() error) {
	fx.mem.Inject(func(op vfs.Op, _ string) error {
		if op != vfs.OpWriteOut {
			return nil
		}

		fx.mu.Lock()
		fx.flushes++
		fx.mu.Unlock()
		return do()
	})
}

func (fx *fixture) countFlushes() int {
	fx.mu.Lock()
	defer fx.mu.Unlock()
	return fx.flushes
}

func (fx *fixture) must(err error) {
	fx.t.Helper()
	if err != nil {
		fx.t.Fatal(err)
	}
}

func (fx *fixture) create(name string, steps int) vfs.File {
	fx.t.Helper()
	f, err := fx.files.Create(name)
	fx.must(err)
	fx.appendSteps(f, steps)
	return f
}

func (fx *fixture) appendSteps(f vfs.File, steps int) {
	fx.t.Helper()
	_, err := f.Write(make([]byte, steps*testStepBytes))
	fx.must(err)
}

func (fx *fixture) timeFlush(f vfs.File, steps int) time.Duration {
	fx.t.Helper()
	began := time.Now()
	fx.must(f.WriteOut(0, int64(steps)*testStepBytes))
	return time.Since(began)
}

// slowDownLog makes each step of a flush cause a slow write.
func (fx *fixture) slowDownLog() {
	fx.onFlush(func() error {
		for range 4 {
			fx.NoteLogWrite(0)
		}
		fx.NoteLogWrite(time.Second)
		return nil
	})
}

func (fx *fixture) unflushedSteps() int64 {
	return fx.Stats().Kinds[Bodies].UnflushedBytes / testStepBytes
}

func TestFlushYieldsToASlowLog(t *testing.T) {
	const steps = 128
	var undisturbed, disturbed time.Duration
	runFixture(t, func(_ *testing.T, fx *fixture) { undisturbed = fx.timeFlush(fx.create("/a", steps), steps) })
	runFixture(t, func(_ *testing.T, fx *fixture) {
		fx.slowDownLog()
		disturbed = fx.timeFlush(fx.create("/a", steps), steps)
	})

	if undisturbed == 0 || disturbed < 3*undisturbed || disturbed > steps*time.Second/slowestRate {
		t.Errorf("the flush took %v, and %v beside a slow log", undisturbed, disturbed)
	}
}

func TestLogThatIsAlwaysSlowDoesNotDelayFlushes(t *testing.T) {
	var l logLatency
	for range 1000 {
		l.record(50 * time.Millisecond)
	}

	before := l.slowCount.Load()
	l.record(60 * time.Millisecond)
	l.record(200 * time.Millisecond)
	if slow := l.slowCount.Load() - before; slow != 1 {
		t.Errorf("%d writes count as slow, want only that of 200 ms", slow)
	}
}

func TestFlushKeepsUpWithAFastWriter(t *testing.T) {
	runFixture(t, func(t *testing.T, fx *fixture) {
		const steps = 256
		fx.slowDownLog()
		f, next := fx.create("/a", steps), fx.create("/b", 0)
		var flush sync.WaitGroup
		flush.Go(func() { fx.timeFlush(f, steps) })
		defer flush.Wait()

		for range 2 * steps {
			fx.appendSteps(next, 1)
			time.Sleep(5 * time.Millisecond)
		}
		if left := fx.unflushed.spanOf("/a").bytes(); left > 0 {
			t.Errorf("%d bytes of the first file are unflushed, after twice its size was written", left)
		}
	})
}

func TestFlushHasNoPauses(t *testing.T) {
	for name, prepare := range map[string]func(*fixture){
		"near a limit":  func(fx *fixture) { fx.SetUrgent(true) },
		"of a transfer": func(fx *fixture) { fx.files = fx.Files(Transfers) },
		"at shutdown":   func(fx *fixture) { fx.stop(); time.Sleep(time.Millisecond) },
	} {
		t.Run(name, func(t *testing.T) {
			runFixture(t, func(t *testing.T, fx *fixture) {
				prepare(fx)
				if took := fx.timeFlush(fx.create("/a", 64), 64); took > 0 || fx.countFlushes() != 64 {
					t.Errorf("%d steps took %v, want 64 without a pause", fx.countFlushes(), took)
				}
			})
		})
	}
}

func TestSyncIsNotDelayed(t *testing.T) {
	runFixture(t, func(t *testing.T, fx *fixture) {
		fx.slowDownLog()
		f, began := fx.create("/a", 64), time.Now()
		fx.must(f.Sync())
		fx.must(fx.files.SyncDir("/"))

		survivor, err := fx.mem.Crash(vfs.LoseAll).Open("/a")
		fx.must(err)
		if size, _ := survivor.Size(); size != 64*testStepBytes || time.Since(began) > 0 {
			t.Errorf("%d bytes are durable after %v", size, time.Since(began))
		}
	})
}

func TestStatsCountWritesAndTheLog(t *testing.T) {
	runFixture(t, func(t *testing.T, fx *fixture) {
		fx.timeFlush(fx.create("/a", 10), 4)
		for _, took := range []time.Duration{time.Millisecond, 2 * time.Millisecond, time.Minute} {
			fx.NoteLogWrite(took)
		}

		stats := fx.Stats()
		if want := (KindStats{WrittenBytes: 10 * testStepBytes, UnflushedBytes: 6 * testStepBytes}); stats.Kinds[Bodies] != want {
			t.Errorf("bodies = %+v, want %+v", stats.Kinds[Bodies], want)
		}
		if stats.LogWrites[time.Millisecond] != 1 || stats.LogWrites[time.Second] != 2 || stats.LogWriteCount != 3 {
			t.Errorf("histogram = %v of %d writes", stats.LogWrites, stats.LogWriteCount)
		}
	})
}

// sleep lets simulated time pass.
func (fx *fixture) sleep(d time.Duration) { time.Sleep(d) }
