package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// record lists the packages and top-level tests that have passed. A lost line only causes a needless repetition.
type record struct {
	out       io.Writer
	hasPassed map[string]map[string]bool // of the tests that have started and were not skipped, by package and name
}

func newRecord(out io.Writer) *record {
	return &record{out: out, hasPassed: map[string]map[string]bool{}}
}

func (r *record) handle(e event) {
	switch {
	case e.Test == "":
		r.handlePackage(e)
	case strings.Contains(e.Test, "/"): // a subtest may depend on its siblings, so they are repeated together
	case e.Action == "skip":
		delete(r.hasPassed[e.Package], e.Test)
	case e.Action == "run", e.Action == "pass":
		if r.hasPassed[e.Package] == nil {
			r.hasPassed[e.Package] = map[string]bool{}
		}
		r.hasPassed[e.Package][e.Test] = e.Action == "pass"
	}
}

func (r *record) handlePackage(e event) {
	switch e.Action {
	case "pass", "skip":
		fmt.Fprintln(r.out, e.Package)
	case "fail":
		r.listPassedTests(e.Package)
	}
}

func (r *record) listPassedTests(pkg string) {
	tests := r.hasPassed[pkg]

	// If the package failed outside its tests, as in TestMain, any of them may be the cause.
	if !slices.Contains(slices.Collect(maps.Values(tests)), false) {
		return
	}

	for _, name := range slices.Sorted(maps.Keys(tests)) {
		if tests[name] {
			fmt.Fprintln(r.out, pkg, name)
		}
	}
}
