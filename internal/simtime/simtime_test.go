package simtime

import (
	"runtime"
	"testing"
)

func TestActiveOnlyInBubble(t *testing.T) {
	var inside bool
	Test(t, func(*testing.T) { inside = Active() })
	if !inside || Active() {
		t.Errorf("Active = %v inside and %v outside a bubble, want true and false", inside, Active())
	}
}

func TestOneThreadUntilLastBubbleEnds(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(3))
	bubbles.enter() // as a parallel test would
	Test(t, func(*testing.T) {})
	if got := runtime.GOMAXPROCS(0); got != 1 {
		t.Errorf("GOMAXPROCS = %d while another bubble runs, want 1", got)
	}
	bubbles.leave()
	if got := runtime.GOMAXPROCS(0); got != 3 {
		t.Errorf("GOMAXPROCS = %d after the last bubble, want 3", got)
	}
}
