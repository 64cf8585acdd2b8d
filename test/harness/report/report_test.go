package main

import (
	"encoding/json"
	"io"
	"strings"
	"testing"
)

func TestSummarize(t *testing.T) {
	actionEvent := func(action, name string) event { return event{Action: action, Package: "p", Test: name} }
	outputEvent := func(name, text string) event {
		return event{Action: "output", Package: "p", Test: name, Output: text + "\n"}
	}
	for name, c := range map[string]struct {
		events  []event
		verbose bool
		want    string
	}{
		"a passed test is only counted": {
			events: []event{outputEvent("TestA", "noise"), actionEvent("pass", "TestA"), outputEvent("", "ok p"), actionEvent("pass", "")},
			want:   "ok  p  0 s\n1 passed, 0 failed, 0 skipped\n",
		},
		"a package that passes is named": {
			events: []event{{Action: "pass", Package: "p", Elapsed: 12.3}},
			want:   "ok  p  12 s\n0 passed, 0 failed, 0 skipped\n",
		},
		"a failed test shows only its own output": {
			events: []event{
				outputEvent("TestA", "=== RUN   TestA"), outputEvent("TestA", "wrong"), outputEvent("TestB", "noise"),
				actionEvent("fail", "TestA"), actionEvent("pass", "TestB"), outputEvent("", "FAIL p"), actionEvent("fail", ""),
			},
			want: "wrong\nFAIL p\n1 passed, 1 failed, 0 skipped\n",
		},
		"a timeout shows the unfinished test": {
			events: []event{outputEvent("TestA", "panic: test timed out"), outputEvent("", "FAIL p"), actionEvent("fail", "")},
			want:   "panic: test timed out\nFAIL p\n0 passed, 0 failed, 0 skipped\n",
		},
		"a compiler error is shown": {
			events: []event{{Action: "build-output", Output: "a.go:1: undefined: x\n"}},
			want:   "a.go:1: undefined: x\n0 passed, 0 failed, 0 skipped\n",
		},
		"a skip has the last message as its reason": {
			events: []event{
				outputEvent("TestA", "    a_test.go:3: seed 7"), outputEvent("TestA", "    a_test.go:4: needs root"),
				outputEvent("TestA", "--- SKIP: TestA (0.00s)"), actionEvent("skip", "TestA"),
			},
			want: "SKIPPED p TestA - needs root\n0 passed, 0 failed, 1 skipped\n",
		},
		"a test whose subtests all skip has not passed": {
			events: []event{actionEvent("run", "TestA"), actionEvent("run", "TestA/b"), actionEvent("skip", "TestA/b"), actionEvent("pass", "TestA")},
			want:   "SKIPPED p TestA/b - no reason given\n0 passed, 0 failed, 1 skipped\n",
		},
		"a test of a longer tier is not a skip": {
			events: []event{outputEvent("TestA", "    a_test.go:3: slow: writes 1 GiB"), actionEvent("skip", "TestA")},
			want:   "0 passed, 0 failed, 0 skipped\n",
		},
		"a package without tests is not a skip": {
			events: []event{outputEvent("", "? p [no test files]"), actionEvent("skip", "")},
			want:   "0 passed, 0 failed, 0 skipped\n",
		},
		"verbose output is printed once": {
			events:  []event{outputEvent("TestA", "noise"), actionEvent("pass", "TestA"), outputEvent("TestB", "wrong"), actionEvent("fail", "TestB")},
			verbose: true,
			want:    "noise\nwrong\n1 passed, 1 failed, 0 skipped\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			var in, out strings.Builder
			for _, e := range c.events {
				if err := json.NewEncoder(&in).Encode(e); err != nil {
					t.Fatal(err)
				}
			}
			if err := summarize(strings.NewReader(in.String()), &out, newRecord(io.Discard), c.verbose); err != nil || out.String() != c.want {
				t.Errorf("got %q, %v; want %q", out.String(), err, c.want)
			}
		})
	}
}

func TestSummarizeKeepsLinesThatAreNotEvents(t *testing.T) {
	var out strings.Builder
	const line = "FAIL\tp [setup failed]\n"
	if err := summarize(strings.NewReader(line), &out, newRecord(io.Discard), false); err != nil || !strings.HasPrefix(out.String(), line) {
		t.Errorf("output = %q, error = %v; want the line to be passed through", out.String(), err)
	}
}
