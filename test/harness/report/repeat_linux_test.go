package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warren/internal/doctest"
	"warren/internal/longtest"
)

const fakeSections = `
section quick good 'passes'
section quick bad 'has three steps'
section_good() { go_test -count=1 -run TestFirst ./a; }
section_bad() {
	go_test -count=1 -run TestSecond ./a &&
		go_test -count=1 -skip TestOmitted ./a ./b ./c &&
		go_test -count=1 -run TestOmitted ./c
}
`

// Each of these tests notes that it ran, and fails if BROKEN names it.
const fakeTests = `package p

import ("os"; "path/filepath"; "strings"; "testing")

func TestFirst(t *testing.T)   { run(t) }
func TestSecond(t *testing.T)  { run(t) }
func TestOmitted(t *testing.T) { run(t) }

func run(t *testing.T) {
	dir, _ := os.Getwd()
	name := filepath.Base(dir) + "." + strings.TrimPrefix(t.Name(), "Test")
	ran, _ := os.OpenFile("../ran", os.O_WRONLY|os.O_APPEND, 0)
	ran.WriteString(name + "\n")
	if strings.Contains(os.Getenv("BROKEN"), name) {
		t.Error(name, "is broken")
	}
}
`

// newCheckout returns a module with the real test.sh, and fake sections and tests.
func newCheckout(t *testing.T) string {
	dir := t.TempDir()
	copyScripts := exec.Command("cp", "-R", "--parents", "test.sh", "test/tools.sh", "test/failures.sh", "test/output.sh",
		"test/harness/report", ".python-version", "go.mod", "go.sum", dir)
	copyScripts.Dir = doctest.Root(t)
	if out, err := copyScripts.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	writeFile(t, filepath.Join(dir, "test/sections.sh"), fakeSections)
	for _, pkg := range []string{"a", "b", "c"} {
		writeFile(t, filepath.Join(dir, pkg, "p_test.go"), fakeTests)
	}
	return dir
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestOnlyFailuresAreRepeated(t *testing.T) {
	longtest.Require(t, "runs test.sh")
	dir := newCheckout(t)

	for i, c := range []struct{ argument, broken, wantRan string }{
		{"quick", "a.First b.Second", "a.First a.First a.Second a.Second b.First b.Second c.First c.Second"},
		{"failed", "b.Second", "a.First a.First b.Second"},
		{"failed", "", "b.Second c.Omitted"}, // the last step has not run before
		{"failed", "", ""},
	} {
		writeFile(t, filepath.Join(dir, "ran"), "")
		script := exec.Command(filepath.Join(dir, "test.sh"), c.argument)
		script.Env = append(os.Environ(), "WARREN_TEST_RUN=", "BROKEN="+c.broken)
		out, err := script.CombinedOutput()
		if (err != nil) != (c.broken != "") {
			t.Fatalf("run %d: error %v, with the broken tests %q:\n%s", i, err, c.broken, out)
		}

		ran, _ := os.ReadFile(filepath.Join(dir, "ran"))
		if got := strings.Join(slices.Sorted(strings.FieldsSeq(string(ran))), " "); got != c.wantRan {
			t.Fatalf("run %d: ran %q, want %q:\n%s", i, got, c.wantRan, out)
		}
	}

	if log, err := os.ReadFile(filepath.Join(dir, "bin/failures/bad.log")); !strings.Contains(string(log), "b.Second is broken") {
		t.Errorf("the log of the last failure is not kept (%v):\n%s", err, log)
	}
}
