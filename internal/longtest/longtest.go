// Package longtest makes long tests opt-in, so that a plain `go test ./...` ends in minutes on any machine.
//
// A test is long if it takes more than a second or two, starts real nodes, or downloads something.
package longtest

import (
	"os"
	"testing"
)

// Variable is the environment variable that enables the long tests. test.sh and the Makefile set it.
const Variable = "LONG_TESTS"

// Enabled reports whether long tests run, and other tests use their full sizes. -short overrides the variable.
func Enabled() bool { return os.Getenv(Variable) == "1" && !testing.Short() }

// Require skips the test unless long tests are enabled. The reason says what makes the test long.
func Require(t testing.TB, reason string) {
	t.Helper()
	if !Enabled() {
		t.Skipf("slow: %s; to run it, set %s=1 and omit -short", reason, Variable)
	}
}
