package main

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// TestListsAreCurrent fails if fsm has changed so that the command would overlook something.
func TestListsAreCurrent(t *testing.T) {
	src, err := readSource(os.DirFS("../../.."))
	if err != nil {
		t.Fatal(err)
	}
	subjects, err := src.countSubjects(profile{})
	if err != nil {
		t.Fatal(err)
	}

	oneOfEachKind := []string{
		"queue.partRemove", "queue.Settle", "queue.StepFreeze", "queue.Route", "queue.Put", "queue.MirrorResume",
		"stream.commandPublish", "meta.opQueueDeclare",
	}
	for _, name := range slices.Concat(append(slices.Collect(maps.Values(exemptions())), oneOfEachKind)...) {
		if _, ok := subjects[name]; !ok {
			t.Errorf("%s is neither an operation nor a limit", name)
		}
	}
}

// sample has one block on each line that ends with a number, which is how many schedules have reached it.
const sample = `package queue

const partOwn, partMissed, partShared, partUnwritten, partCompared, partOld, sizeMax = 1, 2, 3, 4, 5, 6, 7

func apply(code byte) { // 9
	switch code {
	case partOwn: // 4
	case partMissed: // 0
	case partShared, partUnwritten: // 5
	}
	if code == partCompared && size > 0 { // 2
	}
	if size > sizeMax { // 1
	}
}

func (s *State) write() { // 3
	emit(byte(partShared), partMissed)
}

func (s *State) neverWrite() { // 0
	emit(partUnwritten)
}
`

func readSample(t *testing.T) (*source, profile) {
	src, err := readSource(fstest.MapFS{
		"fsm/queue/state.go":       {Data: []byte(sample)},
		"fsm/queue/legacyentry.go": {Data: []byte("package queue\n\nfunc old() { emit(partOld) }\n")},
	})
	if err != nil {
		t.Fatal(err)
	}

	text := "mode: set\n"
	for i, line := range strings.Split(sample, "\n") {
		if code, runs, ok := strings.Cut(line, " // "); ok {
			text += fmt.Sprintf("warren/fsm/queue/state.go:%d.%d,%d.1 1 %s\n", i+1, len(code)+1, i+2, runs)
		}
	}

	p := profile{}
	if err := p.add(text); err != nil {
		t.Fatal(err)
	}
	return src, p
}

func TestApplications(t *testing.T) {
	src, p := readSample(t)

	got := map[string]int{}
	for _, name := range src.operations() {
		got[name] = src.constants[name].applications(p)
	}

	want := map[string]int{"queue.partOwn": 4, "queue.partMissed": 0, "queue.partShared": 3, "queue.partUnwritten": 0, "queue.partCompared": 2}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestEvictionIsTheBodyOfItsCondition(t *testing.T) {
	src, p := readSample(t)
	if sites, err := src.evictionSites("queue.sizeMax"); err != nil || p.mostRuns(sites) != 1 {
		t.Errorf("got %d runs and the error %v, want 1", p.mostRuns(sites), err)
	}
}

func TestReportNamesUnreachedFunctions(t *testing.T) {
	src, p := readSample(t)

	var b strings.Builder
	reportFunctions(&b, src, p)
	if want := "\nFunctions that never ran:\n    fsm/queue/state.go: State.neverWrite\n"; b.String() != want {
		t.Errorf("got %q, want %q", b.String(), want)
	}
}

func TestProfilesAdd(t *testing.T) {
	const text = "warren/fsm/a.go:3.10,5.2 2 %d\nwarren/fsm/a.go:6.1,7.2 1 0\n"

	p := profile{}
	for range 2 {
		if err := p.add("mode: set\n" + fmt.Sprintf(text, 1)); err != nil {
			t.Fatal(err)
		}
	}

	if got, want := string(p.marshal()), "mode: count\n"+fmt.Sprintf(text, 2); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestUnreachedSubjectNeedsReason(t *testing.T) {
	runs := map[string]int{"queue.reached": 5, "queue.missed": 0}

	if err := reportSubjects(t.Output(), runs, nil); err == nil || !strings.Contains(err.Error(), "reached queue.missed:") {
		t.Errorf("without a reason, got the error %v", err)
	}
	if err := reportSubjects(t.Output(), runs, map[string][]string{"a reason": {"queue.missed"}}); err != nil {
		t.Errorf("with a reason, got the error %v", err)
	}
}
