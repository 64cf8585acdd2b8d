package elapsed

import (
	"testing"
	"time"
)

// fakeMachine has three clocks that a test sets.
type fakeMachine struct {
	clock
	monotonicTime, systemTime, wallTime time.Duration

	systemCalls  int
	inSystemCall func()
}

func newFakeMachine() *fakeMachine {
	m := &fakeMachine{monotonicTime: origin, systemTime: time.Hour, wallTime: 5 * origin, inSystemCall: func() {}}
	m.monotonic = func() time.Duration { return m.monotonicTime }
	m.wall.read = func() time.Duration { return m.wallTime }
	m.system.read = func() time.Duration {
		m.systemCalls++
		defer m.inSystemCall()
		return m.systemTime
	}
	return m
}

func (m *fakeMachine) run(d time.Duration) {
	m.monotonicTime += d
	m.systemTime += d
	m.wallTime += d
}

func TestJumpsOfClocks(t *testing.T) {
	const running, pause = time.Millisecond, 25 * time.Second
	for _, c := range []struct {
		name               string
		system, wall       time.Duration // the gains on the monotonic clock
		certain, uncertain time.Duration
	}{
		{name: "no jump"},
		{name: "suspension", system: pause, wall: pause, certain: pause},
		{name: "suspension that the wall clock misses", system: pause, certain: pause},
		{name: "forward step", wall: pause, uncertain: pause},
		{name: "backward step", wall: -pause},
		{name: "suspension and forward step", system: pause, wall: pause + time.Hour, certain: pause, uncertain: time.Hour},
		{name: "coarse clocks", system: 16 * time.Millisecond, wall: 16 * time.Millisecond},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := newFakeMachine()
			before := m.now()
			m.run(running)
			m.systemTime += c.system
			m.wallTime += c.wall

			after := m.now()
			if got, want := after.Sub(before), running+c.certain; got != want {
				t.Errorf("Sub = %v, want %v", got, want)
			}
			if got, want := after.MaxSub(before), running+c.certain+c.uncertain; got != want {
				t.Errorf("MaxSub = %v, want %v", got, want)
			}
			if got := m.suspendedTotal(); got != c.certain {
				t.Errorf("suspended for %v, want %v", got, c.certain)
			}

			m.run(running)
			if got := m.now().MaxSub(after); got != running {
				t.Errorf("MaxSub = %v after the jump, want %v", got, running)
			}
		})
	}
}

func TestBackwardStepHidesNoLaterPause(t *testing.T) {
	m := newFakeMachine()
	m.now()
	m.run(time.Second)
	m.wallTime -= time.Hour
	before := m.now()

	m.run(time.Second)
	m.wallTime += time.Minute
	if got, want := m.now().MaxSub(before), time.Minute+time.Second; got != want {
		t.Errorf("MaxSub = %v, want %v", got, want)
	}
}

func TestInterruptedComparisonIsNoSuspension(t *testing.T) {
	m := newFakeMachine()
	m.inSystemCall = func() {
		m.run(time.Second)
		m.inSystemCall = func() {}
	}
	before := m.now()

	m.run(time.Millisecond)
	if got := m.now().MaxSub(before); got != time.Millisecond {
		t.Errorf("MaxSub = %v, want 1ms", got)
	}
}

func TestFrequentReadsShareSystemCalls(t *testing.T) {
	m := newFakeMachine()
	for range 1000 {
		m.now()
		m.run(compareInterval / 100)
	}
	if m.systemCalls != 10 {
		t.Errorf("%d system calls in 10 intervals", m.systemCalls)
	}
}

func TestFollowsRealTime(t *testing.T) {
	outer, before := time.Now(), Now()
	<-time.After(2 * minJump)
	if got, limit := Since(before), time.Since(outer); got < 2*minJump || got > limit {
		t.Errorf("Since = %v, want %v to %v", got, 2*minJump, limit)
	}
}

func BenchmarkClocks(b *testing.B) {
	before := Now()
	for name, read := range map[string]func() time.Duration{
		"time.Since":  func() time.Duration { return time.Since(start) },
		"MaxSince":    func() time.Duration { return MaxSince(before) },
		"system call": readSystemClock,
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				read()
			}
		})
	}
}
