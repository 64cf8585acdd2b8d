package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// logLine matches the first line of a message from t.Log or t.Skip, and captures its text.
var logLine = regexp.MustCompile(`(?m)^\s+\S+\.go:\d+: ?(.*)$`)

// event is one line of `go test -json`; see `go doc test2json`.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

// test is a running test. The test with an empty name holds the output of the package itself.
type test struct {
	output      strings.Builder
	hasSubtests bool
}

type report struct {
	out            io.Writer
	verbose        bool
	running        map[string]map[string]*test // by package and name
	passed, failed int
	skips          []string
}

// summarize reads events until the end of in, writes the report to out, and records what passed.
func summarize(in io.Reader, out io.Writer, passed *record, verbose bool) error {
	r := report{out: out, verbose: verbose, running: map[string]map[string]*test{}}
	lines := bufio.NewReader(in)
	for {
		line, err := lines.ReadBytes('\n')
		var e event
		if json.Unmarshal(line, &e) == nil {
			r.handle(e)
			passed.handle(e)
		} else {
			fmt.Fprintf(out, "%s", line)
		}
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
	}
	for _, skip := range r.skips {
		fmt.Fprintln(out, "SKIPPED", skip)
	}
	fmt.Fprintf(out, "%d passed, %d failed, %d skipped\n", r.passed, r.failed, len(r.skips))
	return nil
}

func (r *report) handle(e event) {
	switch e.Action {
	case "build-output":
		fmt.Fprint(r.out, e.Output)
	case "output":
		if r.verbose {
			fmt.Fprint(r.out, e.Output)
		}
		if !strings.HasPrefix(e.Output, "=== ") {
			r.getOrCreateTest(e.Package, e.Test).output.WriteString(e.Output)
		}
	case "run":
		if parent, _, ok := strings.Cut(e.Test, "/"); ok {
			r.getOrCreateTest(e.Package, parent).hasSubtests = true
		}
	case "pass", "fail", "skip":
		if e.Test == "" {
			r.finishPackage(e)
		} else {
			r.finishTest(e)
		}
	}
}

func (r *report) getOrCreateTest(pkg, name string) *test {
	if r.running[pkg] == nil {
		r.running[pkg] = map[string]*test{}
	}
	if r.running[pkg][name] == nil {
		r.running[pkg][name] = &test{}
	}
	return r.running[pkg][name]
}

// finishTest records the result of a test. A passed test with subtests is not counted itself, because Go
// reports it as passed even if all of its subtests were skipped.
func (r *report) finishTest(e event) {
	t := r.getOrCreateTest(e.Package, e.Test)
	delete(r.running[e.Package], e.Test)
	switch {
	case e.Action == "fail":
		r.failed++
		r.print(t)
	case e.Action == "skip":
		if reason := skipReason(t.output.String()); !strings.HasPrefix(reason, "slow: ") {
			r.skips = append(r.skips, fmt.Sprintf("%s %s - %s", e.Package, e.Test, reason))
		}
	case !t.hasSubtests:
		r.passed++
	}
}

// finishPackage prints the result of a package. If the package failed, it also prints the output of
// unfinished tests, which holds the details of a panic, a timeout or a call of os.Exit.
func (r *report) finishPackage(e event) {
	packageOutput, tests := r.getOrCreateTest(e.Package, ""), r.running[e.Package]
	delete(tests, "")
	delete(r.running, e.Package)
	switch {
	case e.Action == "fail":
		for _, name := range slices.Sorted(maps.Keys(tests)) {
			r.print(tests[name])
		}
		r.print(packageOutput)
	case e.Action == "pass" && !r.verbose:
		fmt.Fprintf(r.out, "ok  %s  %.0f s\n", e.Package, e.Elapsed)
	}
}

// print writes the output of a test, unless it was written as it arrived.
func (r *report) print(t *test) {
	if !r.verbose {
		fmt.Fprint(r.out, t.output.String())
	}
}

// skipReason returns the first line of the last message that a test logged.
func skipReason(output string) string {
	var reason string
	for _, match := range logLine.FindAllStringSubmatch(output, -1) {
		reason = match[1]
	}
	return cmp.Or(reason, "no reason given")
}
