package groups

import (
	"slices"
	"testing"
	"time"
)

func TestFailedTransferIsRepeatedEverMoreRarely(t *testing.T) {
	b, failing, start := transferBackoff{}, transfer{1, "b"}, time.Now()
	var seconds []int
	for s := range 1900 {
		now := start.Add(time.Duration(s) * time.Second)
		b.recordLeader(transfer{1, "a"})
		if b.isDue(failing, now) {
			b.recordAttempt(failing, now)
			seconds = append(seconds, s)
		}
	}
	if want := []int{0, 10, 30, 70, 150, 310, 630, 1230, 1830}; !slices.Equal(seconds, want) {
		t.Errorf("attempts at %v s, want %v", seconds, want)
	}
}

func TestSuccessfulTransferEndsBackoff(t *testing.T) {
	b, done, now := transferBackoff{}, transfer{1, "b"}, time.Now()
	b.recordAttempt(done, now)
	b.recordLeader(done)
	if !b.isDue(done, now) {
		t.Error("the next transfer is delayed")
	}
}
