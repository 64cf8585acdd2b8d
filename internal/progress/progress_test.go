package progress

import (
	"context"
	"errors"
	"testing"
	"time"

	"warren/internal/simtime"
)

func TestTimeoutCountsFromLatestReport(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		reports := 0
		outer, cancelOuter := WithTimeout(WithListener(t.Context(), func() { reports++ }), 3*time.Second)
		defer cancelOuter()
		inner, cancelInner := WithTimeout(outer, 2*time.Second)
		defer cancelInner()
		for range 10 {
			<-time.After(time.Second)
			Report(inner)
		}
		if reports != 10 {
			t.Errorf("the listener got %d reports, want 10", reports)
		}
		last := time.Now()
		for i, ctx := range []context.Context{inner, outer} {
			want := time.Duration(2+i) * time.Second
			<-ctx.Done()
			if time.Since(last) != want {
				t.Errorf("context %d ended after %v, want %v", i, time.Since(last), want)
			}
		}
	})
}

func TestReportDoesNotExtendNestedFixedTimeout(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		outer, cancelOuter := WithTimeout(t.Context(), 2*time.Second)
		defer cancelOuter()
		fixed, cancelFixed := context.WithTimeout(outer, 5*time.Second)
		defer cancelFixed()
		for range 10 {
			<-time.After(time.Second)
			Report(fixed)
		}
		if fixed.Err() == nil {
			t.Error("a timeout of 5 s has not ended after 10 s")
		}
	})
}

func TestDerivedContextTellsTimeoutFromCancellation(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		for _, want := range []error{context.DeadlineExceeded, context.Canceled} {
			parent, cancelParent := context.WithCancel(t.Context())
			ctx, cancel := WithTimeout(parent, time.Second)
			derived, cancelDerived := context.WithCancel(ctx)
			if errors.Is(want, context.Canceled) {
				cancelParent()
			}
			<-derived.Done()
			for _, got := range []error{ctx.Err(), context.Cause(ctx), derived.Err()} {
				if !errors.Is(got, want) {
					t.Errorf("error = %v, want %v", got, want)
				}
			}
			cancelDerived()
			cancel()
			cancelParent()
		}
	})
}

func TestStoppedTimerStaysStopped(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		timer := AfterFunc(time.Second, func() { t.Error("the timer expired") })
		timer.Stop()
		timer.Restart()
		<-time.After(time.Minute)
	})
}
