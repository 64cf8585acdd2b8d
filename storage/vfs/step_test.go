package vfs

import (
	"errors"
	"slices"
	"testing"
)

// rangeRecorder is a File that records calls of WriteOut, and fails the one at failAt.
type rangeRecorder struct {
	File
	calls  [][2]int64
	failAt int64
}

var errInjected = errors.New("no")

func (r *rangeRecorder) WriteOut(from, to int64) error {
	r.calls = append(r.calls, [2]int64{from, to})
	if from == r.failAt {
		return errInjected
	}
	return nil
}

func TestWriteOutSplitsLargeRange(t *testing.T) {
	r := &rangeRecorder{failAt: -1}
	if err := WriteOut(r, 10, 2*StepBytes+20); err != nil {
		t.Fatal(err)
	}
	want := [][2]int64{{10, StepBytes + 10}, {StepBytes + 10, 2*StepBytes + 10}, {2*StepBytes + 10, 2*StepBytes + 20}}
	if !slices.Equal(r.calls, want) {
		t.Errorf("ranges = %v, want %v", r.calls, want)
	}
	if r = (&rangeRecorder{}); WriteOut(r, 10, 10) != nil || len(r.calls) > 0 {
		t.Errorf("ranges = %v, want none for an empty range", r.calls)
	}
}

func TestWriteOutStopsAtFirstError(t *testing.T) {
	r := &rangeRecorder{failAt: StepBytes}
	if err := WriteOut(r, 0, 3*StepBytes); !errors.Is(err, errInjected) {
		t.Errorf("WriteOut = %v, want the injected error", err)
	}
	if len(r.calls) != 2 {
		t.Errorf("ranges = %v, want 2", r.calls)
	}
}
