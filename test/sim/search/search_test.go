package search

import (
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/internal/simtime"
)

// TestWorker is the main function of the worker processes that the other tests start.
func TestWorker(t *testing.T) {
	if !IsWorker() {
		return
	}
	Serve(func(job []byte) Result {
		simtime.Test(t, func(*testing.T) { simulateFailure(string(job)) })
		return Result{Messages: os.Getpid(), Log: string(job)}
	})
}

func simulateFailure(kind string) {
	switch kind {
	case "panic":
		go panic("on purpose")
		synctest.Wait()
	case "deadlock":
		<-make(chan int)
	case "mutex":
		var mu sync.Mutex
		for range 2 {
			mu.Lock()
		}
	case "livelock":
		for {
			<-time.After(time.Second)
		}
	case "race":
		var shared int
		go func() { shared++ }()
		shared++
		synctest.Wait()
	}
}

func TestPoolSurvivesFailedJob(t *testing.T) {
	type failureCase struct {
		job, property, text string
		tick                time.Duration
	}
	cases := []failureCase{
		{"panic", Crash, "panic: on purpose", watchdogTick},
		{"deadlock", Crash, "panic: deadlock", watchdogTick},
		{"mutex", Hang, "sync.Mutex.Lock", 10 * time.Millisecond},
		{"livelock", Hang, "of CPU time", 5 * time.Millisecond},
	}
	if slowdown() == raceSlowdown {
		cases = append(cases, failureCase{"race", Crash, "DATA RACE", watchdogTick})
	}
	for _, c := range cases {
		t.Run(c.job, func(t *testing.T) {
			p := NewPool(1, "-test.run=^TestWorker$")
			p.tick = c.tick
			if v := p.Run([]byte(c.job)).Violations; len(v) != 1 || v[0].Property != c.property || !strings.Contains(v[0].Text, c.text) {
				t.Errorf("got %v, want a %s with %q", v, c.property, c.text)
			}
			p.tick = watchdogTick
			if r := p.Run([]byte("next")); r.Log != "next" || len(r.Violations) > 0 {
				t.Errorf("result of the next job = %+v, want success", r)
			}
		})
	}
}

func TestWatchdogUsesCPUTime(t *testing.T) {
	const tick, ticksMax = time.Second, 10 * jobTicks
	cases := []struct {
		name           string
		cpuPerTick     time.Duration
		allocatesEvery int
		wantTicks      int
	}{
		{"starved", tick / 100, 2 * stalledTicks, ticksMax},
		{"busy", tick / 2, 1, 2 * jobTicks},
		{"spinning", tick / 2, ticksMax, 2 * stalledTicks},
		{"deadlocked", 0, ticksMax, blockedTicks},
	}
	for _, c := range cases {
		w, n := watchdog{tick: tick, cpuMax: jobTicks * tick}, 1
		for n < ticksMax && w.observe(usage{cpu: time.Duration(n) * c.cpuPerTick, allocated: uint64(n / c.allocatesEvery)}) == "" {
			n++
		}
		if n != c.wantTicks {
			t.Errorf("a %s job ran for %d ticks, want %d", c.name, n, c.wantTicks)
		}
	}
}

func TestEachJobHasItsOwnProcess(t *testing.T) {
	p := NewPool(1, "-test.run=^TestWorker$")
	first, second := p.Run(nil), p.Run(nil)
	if first.Messages == second.Messages {
		t.Errorf("two jobs had the results %+v and %+v, want different process IDs", first, second)
	}
}

func TestShrink(t *testing.T) {
	steps := make([]int, 100)
	for i := range steps {
		steps[i] = i
	}
	for _, want := range [][]int{nil, {0}, {99}, {3, 4, 50, 98}} {
		fails := func(s []int) bool {
			return !slices.ContainsFunc(want, func(step int) bool { return !slices.Contains(s, step) })
		}
		if got := Shrink(steps, fails, time.Minute); !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		if got := Shrink(steps, fails, 0); len(got) != len(steps) {
			t.Errorf("Shrink with no budget left %d steps, want all", len(got))
		}
	}
}
