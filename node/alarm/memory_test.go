package alarm

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"warren/internal/budget"
	"warren/internal/simtime"
	"warren/mq"
	"warren/node/settings"
)

// fakeProcess simulates a process with a running Monitor and a memory limit of 100 MiB. Its memory use is the
// sum of its in-memory queues and its garbage.
type fakeProcess struct {
	*Monitor
	queues                                 *budget.Account
	garbage, readings, collections, alarms atomic.Int64
}

func withFakeProcess(t *testing.T, f func(t *testing.T, p *fakeProcess)) {
	dir := t.TempDir()
	simtime.Test(t, func(t *testing.T) {
		p := &fakeProcess{}
		free := func() { p.collections.Add(1); p.garbage.Store(0) }
		p.Monitor = New(&settings.Config{DataDir: dir, MemoryHighWatermarkBytes: 100 << 20, BallastBytes: 1, FreeMemory: free}, roomyMeter(t), slog.New(slog.DiscardHandler))
		p.totalMemory, p.TotalMemory = 4<<30, nil // the backstop measures once a second with that much to spare
		p.queues = p.Budget.Account(budget.MemoryQueues)
		p.MemoryUsed = func() (uint64, bool) { p.readings.Add(1); return uint64(p.queues.Used() + p.garbage.Load()), true }
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go p.Run(ctx, func(alarm mq.Alarm) {
			if alarm.Raised() {
				p.alarms.Add(1)
			}
		})
		synctest.Wait()
		f(t, p)
	})
}

func TestMemoryQueueGrowthRaisesAlarmBetweenTicks(t *testing.T) {
	withFakeProcess(t, func(t *testing.T, p *fakeProcess) {
		for p.alarms.Load() == 0 {
			p.queues.Add(1 << 20)
			time.Sleep(time.Millisecond)
		}
		if used := p.queues.Used(); used > 110<<20 {
			t.Errorf("alarm raised at %d MiB, want at most 110", used>>20)
		}
	})
}

func TestIdleMonitorMeasuresOnlyOnTicks(t *testing.T) {
	for mib, collectionsMax := range map[int64]int64{0: 1, 99: 1, 200: 1 + int64(time.Minute/gcRepeatInterval)} {
		withFakeProcess(t, func(t *testing.T, p *fakeProcess) {
			p.queues.Add(mib << 20)
			time.Sleep(time.Minute)
			if readings, collections := p.readings.Load(), p.collections.Load(); readings > 190 || int64(collections) > collectionsMax {
				t.Errorf("with %d MiB: %d readings and %d collections in a minute", mib, readings, collections)
			}
		})
	}
}

func TestGarbageRaisesNoAlarm(t *testing.T) {
	withFakeProcess(t, func(t *testing.T, p *fakeProcess) {
		for range 5 {
			p.garbage.Store(200 << 20)
			time.Sleep(checkInterval * 3 / 2)
		}
		if n := p.alarms.Load(); n > 0 {
			t.Errorf("got %d alarms, want 0", n)
		}
	})
}

func TestGarbageDoesNotKeepAlarmRaised(t *testing.T) {
	withFakeProcess(t, func(t *testing.T, p *fakeProcess) {
		p.queues.Add(200 << 20)
		time.Sleep(checkInterval * 5 / 2)
		p.garbage.Store(200 << 20)
		p.queues.Release(200 << 20)
		time.Sleep(checkInterval)
		if raised, _ := p.Raised(); raised || p.alarms.Load() != 1 {
			t.Errorf("alarm raised = %v, number of alarms = %d; want false, 1", raised, p.alarms.Load())
		}
	})
}

func TestUnwrittenBodiesCountAsUsedDiskSpace(t *testing.T) {
	m := &Monitor{
		MemoryUsed: func() (uint64, bool) { return 0, true },
		meter:      meterOf(t, func() (uint64, uint64, bool) { return 10 << 30, 100 << 30, true }),
	}
	m.meter.Unwritten = func() int64 { return 9 << 30 }
	m.poll()
	if _, disk := m.Raised(); !disk {
		t.Error("disk alarm not raised, although unwritten bodies need most of the free space")
	}
}

func TestGarbageWithoutAnAccountIsCollectedDuringAlarm(t *testing.T) {
	withFakeProcess(t, func(t *testing.T, p *fakeProcess) {
		p.queues.Add(200 << 20)
		time.Sleep(time.Minute)
		p.garbage.Store(50 << 20)
		time.Sleep(2 * gcRepeatInterval)
		if p.garbage.Load() > 0 {
			t.Error("the garbage was not collected")
		}
	})
}

func TestSlowCollectionIsRepeatedSoon(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		collections := 0
		m := &Monitor{memoryBytes: 1, Budget: budget.New(0), MemoryUsed: func() (uint64, bool) { return 2, true }}
		m.memory = true
		m.gc.freeMemory = func() {
			collections++
			time.Sleep(3 * time.Second)
		}
		m.collectGarbage()
		time.Sleep(gcRepeatIntervalMax)
		m.collectGarbage()
		if collections != 2 {
			t.Errorf("%d collections, want 2", collections)
		}
	})
}
