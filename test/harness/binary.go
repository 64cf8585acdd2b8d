package harness

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"warren/internal/longtest"
)

// BinaryEnv names the binary to test; without it Main builds one, with the
// race detector if RaceEnv is set.
const (
	BinaryEnv = "WARREN_BINARY"
	RaceEnv   = "WARREN_RACE"
)

// Main is called from TestMain. It builds the binary if necessary, runs the tests and returns the exit code.
// Unless long tests are enabled, tests that need the binary are skipped and nothing is built.
func Main(m Runner) int { return runWithBinary(m.Run) }

func runWithBinary(run func() int) int {
	flag.Parse()
	if !longtest.Enabled() || os.Getenv(BinaryEnv) != "" {
		return run()
	}
	dir, err := os.MkdirTemp("", "warren-test-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "warren")
	args := []string{"build", "-o", path}
	if os.Getenv(RaceEnv) != "" {
		args = append(args, "-race")
	}
	if out, err := exec.Command("go", append(args, "warren/cmd/warren")...).CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "build warren: %v\n%s", err, out)
		return 1
	}
	os.Setenv(BinaryEnv, path)
	return run()
}

// Binary returns the path of the binary under test. It skips the test unless long tests are enabled.
func Binary(t testing.TB) string {
	t.Helper()
	longtest.Require(t, "starts real processes")
	path := os.Getenv(BinaryEnv)
	if path == "" {
		t.Fatal("no binary: TestMain must call harness.Main")
	}
	abs, err := filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}
	return abs
}
