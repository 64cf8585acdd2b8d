package harness

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"warren/internal/process"
)

// Node is a member of a Cluster. It keeps its data directory and addresses across restarts.
type Node struct {
	t          testing.TB
	exe        string
	launcher   *launcher
	args       []string
	env        []string // added to the test's environment
	host       Host
	httpClient *http.Client
	name       string
	dir        string

	cmd         *exec.Cmd     // most recent process; nil before the first
	exited      chan struct{} // closed when that process has ended
	err         error         // result of Wait, valid once exited is closed
	exitAllowed chan struct{} // closed when the process is allowed to exit
}

// URL returns the node's AMQP URL.
func (n *Node) URL() string { return "amqp://guest:guest@" + n.host.AMQP + "/" }

// AMQP returns the host:port of the node's AMQP listener.
func (n *Node) AMQP() string { return n.host.AMQP }

// HTTP returns the base URL of the node's HTTP API.
func (n *Node) HTTP() string { return "http://" + n.host.HTTP }

// Site returns a client for the node's HTTP API.
func (n *Node) Site() Site { return Site{URL: n.HTTP(), Web: n.httpClient} }

// Cluster returns the address that other nodes join.
func (n *Node) Cluster() string { return n.host.Cluster }

// Name returns the node's name.
func (n *Node) Name() string { return n.name }

// Dir returns the node's data directory.
func (n *Node) Dir() string { return n.dir }

// PID returns the ID of the most recent process.
func (n *Node) PID() int { return n.cmd.Process.Pid }

// SetExe sets the binary for subsequent starts.
func (n *Node) SetExe(exe string) { n.exe = exe }

// Exe returns the binary for subsequent starts.
func (n *Node) Exe() string { return n.exe }

// Env adds variables of the form A=b for subsequent starts.
func (n *Node) Env(variables ...string) { n.env = append(n.env, variables...) }

// Flags adds flags for subsequent starts. If a flag is repeated, the last value wins.
func (n *Node) Flags(flags ...string) { n.args = append(n.args, flags...) }

// Ctl runs `warren ctl` with the node's binary and returns the combined output.
func (n *Node) Ctl(args ...string) (string, error) {
	line := slices.Concat(n.host.Run, []string{n.exe, "ctl", "--data-dir", n.dir}, args)
	out, err := exec.Command(line[0], line[1:]...).CombinedOutput()
	return string(out), err
}

// MustCtl is like Ctl, but fails the test if the command fails.
func (n *Node) MustCtl(args ...string) {
	n.t.Helper()
	if out, err := n.Ctl(args...); err != nil {
		n.t.Fatalf("ctl %s on %s: %v: %s", args[0], n.name, err, out)
	}
}

// Start starts the node's process. The test fails if the process exits unexpectedly.
func (n *Node) Start() {
	n.t.Helper()
	if n.isRunning() {
		n.t.Fatalf("%s is already running", n.name)
	}
	if err := os.MkdirAll(n.dir, 0o750); err != nil {
		n.t.Fatal(err)
	}
	log, err := os.OpenFile(n.logPath(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		n.t.Fatal(err)
	}
	defer log.Close() // the child has its own descriptor
	fmt.Fprintf(log, "--- %s started by the test\n", time.Now().Format(time.StampMilli))
	line := slices.Concat(n.host.Run, []string{n.exe}, n.args)
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = slices.Concat([]string{"WARREN_METRICS_LISTEN=none"}, os.Environ(), n.env) // avoid conflicts on the metrics port
	cmd.SysProcAttr = processAttributes()
	if err := n.launcher.start(cmd); err != nil {
		n.t.Fatalf("start %s: %v", n.name, err)
	}
	n.cmd, n.err = cmd, nil
	n.exited, n.exitAllowed = make(chan struct{}), make(chan struct{})
	go n.waitForExit(cmd, n.exited, n.exitAllowed)
}

func (n *Node) waitForExit(cmd *exec.Cmd, exited, exitAllowed chan struct{}) {
	err := cmd.Wait()
	select {
	case <-exitAllowed:
	default:
		n.t.Errorf("%s exited unexpectedly: %v", n.name, err)
	}
	n.err = err
	close(exited)
}

// Kill sends SIGKILL and waits for the process to exit.
func (n *Node) Kill() {
	n.t.Helper()
	n.terminate(syscall.SIGKILL)
	<-n.exited
}

// Stop sends SIGTERM and waits for a clean exit.
func (n *Node) Stop() {
	n.t.Helper()
	n.terminate(syscall.SIGTERM)
	select {
	case <-n.exited:
	case <-time.After(WaitTimeout):
		n.t.Fatalf("%s has not stopped %v after SIGTERM", n.name, WaitTimeout)
	}
	if n.err != nil {
		n.t.Errorf("%s stopped with %v", n.name, n.err)
	}
}

// AllowExit permits the process to exit on its own. The test must then call AwaitExit instead of Stop or
// Kill.
func (n *Node) AllowExit() { close(n.exitAllowed) }

// AwaitExit waits for the process to exit on its own and returns its exit code.
func (n *Node) AwaitExit() int {
	n.t.Helper()
	select {
	case <-n.exited:
		return n.cmd.ProcessState.ExitCode()
	case <-time.After(WaitTimeout):
		n.t.Fatalf("%s did not exit within %v", n.name, WaitTimeout)
		return 0
	}
}

// Log returns the log output of all of the node's processes.
func (n *Node) Log() string {
	n.t.Helper()
	b, err := os.ReadFile(n.logPath())
	if err != nil {
		n.t.Fatal(err)
	}
	return string(b)
}

// Pause suspends the process. Its sockets stay open.
func (n *Node) Pause() {
	n.t.Helper()
	n.signal(pause)
	AwaitStopped(n.t, n.PID())
}

// AwaitStopped waits until SIGSTOP has taken effect on a process.
func AwaitStopped(t testing.TB, pid int) {
	t.Helper()
	Await(t, fmt.Sprintf("process %d has stopped", pid), func() bool { return process.IsFrozen(pid) }, nil)
}

// Resume resumes a paused process.
func (n *Node) Resume() { n.t.Helper(); n.signal(resume) }

// terminate marks the exit as expected and sends s.
func (n *Node) terminate(s syscall.Signal) {
	n.t.Helper()
	if !n.isRunning() {
		n.t.Fatalf("%s is not running", n.name)
	}
	close(n.exitAllowed)
	n.signal(s)
}

func (n *Node) signal(s syscall.Signal) {
	n.t.Helper()
	if err := n.cmd.Process.Signal(s); err != nil {
		n.t.Fatalf("send %v to %s: %v", s, n.name, err)
	}
}

func (n *Node) isRunning() bool {
	if n.cmd == nil {
		return false
	}
	select {
	case <-n.exited:
		return false
	default:
		return true
	}
}

// cleanup kills the process at the end of the test.
func (n *Node) cleanup() {
	if n.isRunning() {
		select {
		case <-n.exitAllowed:
		default:
			close(n.exitAllowed)
		}
		_ = n.cmd.Process.Kill() // it may have just exited
		<-n.exited
	}
}

// LogFile is the name of the log file in a node's data directory.
const LogFile = "warren.log"

func (n *Node) logPath() string { return filepath.Join(n.dir, LogFile) }

// logTailBytes is how much of a log a failed test shows.
const logTailBytes = 16 << 10

func (n *Node) showLog() {
	b, err := os.ReadFile(n.logPath())
	if err != nil {
		n.t.Logf("log of %s: %v", n.name, err)
		return
	}
	if len(b) > logTailBytes {
		b = b[len(b)-logTailBytes:]
		if at := bytes.IndexByte(b, '\n'); at >= 0 {
			b = b[at+1:]
		}
	}
	n.t.Logf("end of the log of %s:\n%s", n.name, b)
}

// launcher starts processes from a single thread that lives until the test ends. Linux kills a node when the
// thread that started it exits, so no node outlives a crashed test process.
type launcher struct {
	jobs chan launchJob
}

type launchJob struct {
	cmd  *exec.Cmd
	done chan error
}

func newLauncher() *launcher {
	l := &launcher{jobs: make(chan launchJob)}
	go func() {
		runtime.LockOSThread() // never unlocked: the thread ends with the goroutine
		for j := range l.jobs {
			j.done <- j.cmd.Start()
		}
	}()
	return l
}

func (l *launcher) start(cmd *exec.Cmd) error {
	j := launchJob{cmd, make(chan error, 1)}
	l.jobs <- j
	return <-j.done
}

func (l *launcher) close() { close(l.jobs) }
