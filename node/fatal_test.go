package node

import (
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"warren/storage/raftlog"
	"warren/storage/vfs"
)

// fatalChildEnv holds the disk's failure mode in the child process that TestDiskFailureEndsProcess
// starts.
const fatalChildEnv = "WARREN_TEST_DISK"

// TestFatalChild writes to a disk that hangs or returns an error. It does nothing unless it runs in that
// child process.
func TestFatalChild(t *testing.T) {
	failureMode := os.Getenv(fatalChildEnv)
	if failureMode == "" {
		return
	}
	n := &Node{slog: slog.New(slog.NewTextHandler(os.Stderr, nil))}
	fs := vfs.NewMem()
	o := raftlog.Options{Log: n.slog, Fatal: n.fatal, FileBytes: 64 << 10}
	if failureMode == "hung" {
		o.SlowAfter, o.HungAfter = 100*time.Millisecond, 500*time.Millisecond
	}
	w, err := raftlog.OpenWAL(fs, "/wal", o)
	if err != nil {
		t.Fatal(err)
	}
	var broken atomic.Bool
	fs.Inject(func(op vfs.Op, _ string) error {
		switch {
		case op != vfs.OpSync || !broken.Load():
			return nil
		case failureMode == "hung":
			select {}
		}
		return errors.New("input/output error")
	})
	broken.Store(true)
	_ = w.Close() // the last write
}

// The exit code lets a supervisor distinguish a hung disk from other failures.
func TestDiskFailureEndsProcess(t *testing.T) {
	for failureMode, want := range map[string]struct {
		code int
		logs []string
	}{
		"hung":   {75, []string{"slow disk", "the disk has not responded for 500ms"}},
		"broken": {1, []string{"fatal error", "input/output error"}},
	} {
		cmd := exec.Command(os.Args[0], "-test.run", "^TestFatalChild$")
		cmd.Env = append(os.Environ(), fatalChildEnv+"="+failureMode)
		out, err := cmd.CombinedOutput()
		var exit *exec.ExitError
		if !errors.As(err, &exit) || exit.ExitCode() != want.code {
			t.Errorf("%s disk: %v, want the exit code %d\n%s", failureMode, err, want.code, out)
		}
		for _, text := range want.logs {
			if !strings.Contains(string(out), text) {
				t.Errorf("%s disk: the log does not contain %q:\n%s", failureMode, text, out)
			}
		}
	}
}
