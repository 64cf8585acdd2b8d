package budget

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"warren/internal/simtime"
)

func TestSharesSumTo100Percent(t *testing.T) {
	sum := -holders[MemoryQueues].percent // it is in addition to the budget
	for _, h := range holders[:Links+1] {
		sum += h.percent
	}
	if sum != 100 {
		t.Errorf("sum of shares = %d%%, want 100%%", sum)
	}
}

func TestLoweredWatermarkKeepsAMinimum(t *testing.T) {
	b := New(1 << 30)
	b.SetWatermark(0)
	if got := b.Account(Deliveries).Limit(); got < 1<<20 || got > minBytes {
		t.Errorf("limit = %d, want a share of %d", got, minBytes)
	}
}

func TestReservationLargerThanTheLimitIsAdmittedOnce(t *testing.T) {
	a := NewAccount(100)
	a.Add(99)
	if !a.TryReserve(1000) {
		t.Fatal("TryReserve below the limit = false, want true")
	}
	if a.TryReserve(1) {
		t.Error("TryReserve above the limit = true, want false")
	}
}

func TestWaitersAreServedInOrder(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		a, served := NewAccount(100), make(chan int, 3)
		a.Add(100)
		for i := range 3 {
			go func() {
				_ = a.Reserve(t.Context(), 100)
				served <- i
			}()
			synctest.Wait()
		}
		var got []int
		for range 3 {
			a.Release(100)
			got = append(got, <-served)
		}
		if want := []int{0, 1, 2}; !slices.Equal(got, want) || a.Used() != 100 {
			t.Errorf("order = %v with %d bytes used, want %v with 100", got, a.Used(), want)
		}
	})
}

func TestCancelledWaiterReservesNothing(t *testing.T) {
	a := NewAccount(100)
	a.Add(100)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := a.Reserve(ctx, 1); !errors.Is(err, context.Canceled) {
		t.Fatalf("Reserve = %v, want context.Canceled", err)
	}
	a.Release(100)
	if a.Used() != 0 || a.Full() {
		t.Errorf("used = %d, full = %v, want an empty account", a.Used(), a.Full())
	}
}

func TestRaisedLimitAdmitsWaiters(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		a := NewAccount(100)
		a.Add(100)
		go func() { _ = a.Reserve(t.Context(), 50) }()
		synctest.Wait()
		a.SetLimit(200)
		if a.Used() != 150 {
			t.Errorf("used = %d, want 150", a.Used())
		}
	})
}

func TestMeterReleasesAllReservations(t *testing.T) {
	m := Meter{Account: NewAccount(1 << 20)}
	for range 100 {
		m.Add(333)
	}
	if used := m.Account.Used(); used < 33300 || used >= 33300+meterStep {
		t.Errorf("used = %d, want 33300 rounded up to a step", used)
	}
	m.Release(20000)
	m.ReleaseAll()
	if used := m.Account.Used(); used != 0 {
		t.Errorf("used = %d, want 0", used)
	}
}

func TestStalledDuration(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		a := NewAccount(100)
		for _, step := range []struct {
			name string
			do   func()
			want time.Duration
		}{
			{"below the limit", func() { a.Add(99) }, 0},
			{"filled", func() { a.TryReserve(50) }, time.Minute},
			{"more added", func() { a.Add(1) }, 2 * time.Minute},
			{"released, and still full", func() { a.Release(10) }, time.Minute},
			{"released below the limit", func() { a.Release(100) }, 0},
			{"limit lowered", func() { a.SetLimit(40) }, time.Minute},
		} {
			step.do()
			time.Sleep(time.Minute)
			if got := a.Stalled(); got != step.want {
				t.Errorf("%s: Stalled() = %v, want %v", step.name, got, step.want)
			}
		}
	})
}
