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
	"strings"
	"syscall"
	"testing"
	"time"
)

// Node is one node of a Cluster: the same data folder and addresses through
// any number of processes.
type Node struct {
	t      testing.TB
	exe    string
	launch *launcher
	args   []string
	env    []string // besides that of the test
	host   Host
	web    *http.Client // asks its HTTP side
	name   string
	dir    string

	cmd      *exec.Cmd     // of the last process; nil before the first
	exited   chan struct{} // closed when that process has ended
	err      error         // of its Wait, once exited is closed
	expected chan struct{} // closed when it is all right that it ends
}

// URL is the node's AMQP address.
func (n *Node) URL() string { return "amqp://guest:guest@" + n.host.AMQP + "/" }

// AMQP is the host:port of the node's AMQP listener.
func (n *Node) AMQP() string { return n.host.AMQP }

// HTTP is the address of the node's HTTP side.
func (n *Node) HTTP() string { return "http://" + n.host.HTTP }

// Site is the node's HTTP side.
func (n *Node) Site() Site { return Site{URL: n.HTTP(), Web: n.web} }

// Cluster is the address that other nodes join.
func (n *Node) Cluster() string { return n.host.Cluster }

// Name is the node's name.
func (n *Node) Name() string { return n.name }

// Dir is the node's data folder.
func (n *Node) Dir() string { return n.dir }

// PID is the last process's.
func (n *Node) PID() int { return n.cmd.Process.Pid }

// Use has further processes run another binary.
func (n *Node) Use(exe string) { n.exe = exe }

// Exe is the binary that further processes run.
func (n *Node) Exe() string { return n.exe }

// Env adds variables, as in A=b, to the environment of further processes.
func (n *Node) Env(variables ...string) { n.env = append(n.env, variables...) }

// Flags adds flags for further processes. The last of a name counts.
func (n *Node) Flags(flags ...string) { n.args = append(n.args, flags...) }

// Ctl runs a command of operators, of the node's own build, and returns what that says.
func (n *Node) Ctl(args ...string) (string, error) {
	line := slices.Concat(n.host.Run, []string{n.exe, "ctl", "--data-dir", n.dir}, args)
	out, err := exec.Command(line[0], line[1:]...).CombinedOutput()
	return string(out), err
}

// Start starts a process. If that ends before the test ends it, the test fails.
func (n *Node) Start() {
	n.t.Helper()
	if n.running() {
		n.t.Fatalf("%s runs already", n.name)
	}
	if err := os.MkdirAll(n.dir, 0o750); err != nil {
		n.t.Fatal(err)
	}
	log, err := os.OpenFile(n.logPath(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		n.t.Fatal(err)
	}
	defer log.Close() // the process has its own
	fmt.Fprintf(log, "--- %s started by the test\n", time.Now().Format(time.StampMilli))
	line := slices.Concat(n.host.Run, []string{n.exe}, n.args)
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = slices.Concat([]string{"WARREN_METRICS_LISTEN=none"}, os.Environ(), n.env) // nodes would want the same port
	cmd.SysProcAttr = processAttributes()
	if err := n.launch.start(cmd); err != nil {
		n.t.Fatalf("start %s: %v", n.name, err)
	}
	n.cmd, n.err = cmd, nil
	n.exited, n.expected = make(chan struct{}), make(chan struct{})
	go n.waitForExit(cmd, n.exited, n.expected)
}

// waitForExit notices the end of a process.
func (n *Node) waitForExit(cmd *exec.Cmd, exited, expected chan struct{}) {
	err := cmd.Wait()
	select {
	case <-expected:
	default:
		n.t.Errorf("%s ended by itself: %v", n.name, err)
	}
	n.err = err
	close(exited)
}

// Kill ends the process at once, as kill -9 does, and waits for that.
func (n *Node) Kill() {
	n.t.Helper()
	n.terminate(syscall.SIGKILL)
	<-n.exited
}

// Stop asks the process to stop and waits until it has, without an error.
func (n *Node) Stop() {
	n.t.Helper()
	n.terminate(syscall.SIGTERM)
	select {
	case <-n.exited:
	case <-time.After(Patience):
		n.t.Fatalf("%s has not stopped %v after SIGTERM", n.name, Patience)
	}
	if n.err != nil {
		n.t.Errorf("%s stopped with %v", n.name, n.err)
	}
}

// MayEnd says that the process may end by itself from now on: a test waits for
// that with AwaitEnd, and does not stop it.
func (n *Node) MayEnd() { close(n.expected) }

// AwaitEnd waits for a process that ends by itself, and returns its exit code.
func (n *Node) AwaitEnd() int {
	n.t.Helper()
	select {
	case <-n.exited:
		return n.cmd.ProcessState.ExitCode()
	case <-time.After(Patience):
		n.t.Fatalf("%s has not ended by itself within %v", n.name, Patience)
		return 0
	}
}

// Log is all that the node's processes have logged.
func (n *Node) Log() string {
	n.t.Helper()
	b, err := os.ReadFile(n.logPath())
	if err != nil {
		n.t.Fatal(err)
	}
	return string(b)
}

// Pause freezes the process; its sockets stay open and say nothing.
func (n *Node) Pause() {
	n.t.Helper()
	n.signal(pause)
	Await(n.t, n.name+" has stopped", func() bool { return stopped(n.PID()) }, nil)
}

// stopped reports whether no thread of a process runs any more, where the system tells. On
// a busy machine threads go on for some milliseconds after the signal was sent.
func stopped(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	return !slices.ContainsFunc(threads, func(file string) bool {
		b, err := os.ReadFile(file)
		_, state, _ := strings.Cut(string(b), ") ") // behind the name
		return err == nil && !strings.HasPrefix(state, "T")
	})
}

// Resume lets a paused process go on.
func (n *Node) Resume() { n.t.Helper(); n.signal(resume) }

// terminate sends the last signal that the process is to get.
func (n *Node) terminate(s syscall.Signal) {
	n.t.Helper()
	if !n.running() {
		n.t.Fatalf("%s does not run", n.name)
	}
	close(n.expected)
	n.signal(s)
}

func (n *Node) signal(s syscall.Signal) {
	n.t.Helper()
	if err := n.cmd.Process.Signal(s); err != nil {
		n.t.Fatalf("send %v to %s: %v", s, n.name, err)
	}
}

func (n *Node) running() bool {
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

// cleanup kills what runs, at the end of the test.
func (n *Node) cleanup() {
	if n.running() {
		select {
		case <-n.expected:
		default:
			close(n.expected)
		}
		_ = n.cmd.Process.Kill() // it may have ended just now
		<-n.exited
	}
}

// LogFile is what a node's processes log to, in its data folder.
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

// launcher starts processes from one thread that lives until the test is over:
// Linux kills the nodes with the thread that started them, which is how none
// outlives a test process that dies.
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
