package harness

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"warren/internal/longtest"
)

// Runner runs all tests of a package. It is a *testing.M or a wrapper around one.
type Runner interface{ Run() int }

// MainWith is like Main for packages whose tests share one cluster of n nodes. It sets the environment
// variable env to their comma-separated URLs. If env is already set, the tests use that broker and nothing is
// built or started.
func MainWith(m Runner, n int, env string) int {
	flag.Parse()
	if os.Getenv(env) != "" {
		return m.Run()
	}
	return runWithBinary(func() int {
		if !longtest.Enabled() || flag.Lookup("test.list").Value.String() != "" {
			return m.Run()
		}
		run := &runTB{}
		defer run.runCleanups()
		os.Setenv(env, strings.Join(Start(run, n).URLs(), ","))
		code := m.Run()
		run.failed = run.failed || code != 0
		if run.failed && code == 0 {
			code = 1 // a node exited unexpectedly
		}
		return code
	})
}

// runTB is a testing.TB that spans a whole test run. It implements only the methods that the harness calls;
// others panic.
type runTB struct {
	testing.TB
	failed   bool
	cleanups []func()
}

func (r *runTB) Helper() {}

func (r *runTB) Failed() bool { return r.failed }

func (r *runTB) Cleanup(f func()) { r.cleanups = append(r.cleanups, f) }

func (r *runTB) Logf(format string, args ...any) { fmt.Printf(format+"\n", args...) }

func (r *runTB) Errorf(format string, args ...any) {
	r.failed = true
	r.Logf(format, args...)
}

func (r *runTB) Fatal(args ...any) { r.Fatalf("%s", fmt.Sprint(args...)) }

// Fatalf logs a message, runs the cleanups and exits the process.
func (r *runTB) Fatalf(format string, args ...any) {
	r.Errorf(format, args...)
	r.runCleanups()
	os.Exit(1)
}

// TempDir creates a directory that is removed at the end of the run.
func (r *runTB) TempDir() string {
	dir, err := os.MkdirTemp("", "warren-run-")
	if err != nil {
		r.Fatal(err)
	}
	r.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func (r *runTB) runCleanups() {
	for len(r.cleanups) > 0 {
		last := len(r.cleanups) - 1
		f := r.cleanups[last]
		r.cleanups = r.cleanups[:last]
		f()
	}
}
