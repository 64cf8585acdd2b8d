package ctl

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warren/management/client/clienttest"
	"warren/test/harness"
)

// process is a child process that exits when terminate is called.
type process struct {
	pid       int
	terminate func()
	exited    <-chan struct{}
}

// startDummyProcess starts a process that stands in for a node.
func startDummyProcess(t *testing.T) *process {
	t.Helper()
	cmd := exec.Command("cat")
	in, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		_ = cmd.Wait()
	}()
	p := &process{cmd.Process.Pid, func() { in.Close() }, exited}
	t.Cleanup(func() {
		p.terminate()
		<-exited
	})
	return p
}

// fakeStoppableNode starts a fake node that responds with pid and then calls stop.
func fakeStoppableNode(t *testing.T, dir, name string, pid int, stop func()) (url string) {
	t.Helper()
	srv := httptest.NewServer(clienttest.WithIdentity(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, fmt.Sprintf(`{"rows":[{"node":%q,"pid":%d}]}`, name, pid))
		stop()
	}))
	t.Cleanup(srv.Close)
	writeControlFile(t, filepath.Join(dir, name), name, srv.URL, "s")
	return srv.URL
}

func TestShutdownWaitsForTheProcess(t *testing.T) {
	dir, p := t.TempDir(), startDummyProcess(t)
	fakeStoppableNode(t, dir, "node1", p.pid, p.terminate)
	out, exit, errText := runCtl(t, "", "--data-dir", dir, "shutdown")
	want := fmt.Sprintf("Shutting down Warren node node1 running at PID %d\nWaiting for PID %d to terminate\nWarren node node1 running at PID %d successfully shut down\n", p.pid, p.pid, p.pid)
	if exit != 0 || out != want {
		t.Errorf("exit %d: %s%s, want\n%s", exit, out, errText, want)
	}
	select {
	case <-p.exited:
	case <-time.After(time.Minute):
		t.Error("the process is still running")
	}
}

func TestStopWaitsForTheProcessInThePidFile(t *testing.T) {
	dir, p := t.TempDir(), startDummyProcess(t)
	fakeStoppableNode(t, dir, "node1", os.Getpid(), p.terminate)
	pidfile := filepath.Join(dir, "pid")
	if err := os.WriteFile(pidfile, fmt.Appendf(nil, "%d\n", p.pid), 0o600); err != nil {
		t.Fatal(err)
	}
	out, exit, errText := runCtl(t, "", "--data-dir", dir, "stop", pidfile)
	if want := "Stopping and halting the local node (will monitor pid file " + pidfile + ") ...\n"; exit != 0 || out != want {
		t.Errorf("exit %d: %s%s, want %s", exit, out, errText, want)
	}
	select {
	case <-p.exited:
	case <-time.After(time.Minute):
		t.Error("the process is still running")
	}
}

func TestStopWaitsForALocalNode(t *testing.T) {
	dir, p := t.TempDir(), startDummyProcess(t)
	fakeStoppableNode(t, dir, "node1", p.pid, func() {})
	(&ctlStep{"-q stop --timeout 1", 69, "Error:\nthe node did not stop in time..."}).checkUntilTimeout(t, dir)
}

func TestRemoteProcessNotAwaited(t *testing.T) {
	dir := t.TempDir()
	url := fakeStoppableNode(t, dir, "node1", os.Getpid(), func() {})
	for _, args := range [][]string{{"shutdown", "--no-wait"}, {"stop"}, {"stop", "--data-dir", t.TempDir(), "--node", url, "--user", "u"}} {
		if _, exit, errText := runCtl(t, "", append([]string{"--data-dir", dir}, args...)...); exit != 0 {
			t.Errorf("%q: exit %d, %s", args, exit, errText)
		}
	}
	if _, exit, errText := runCtl(t, "", "--data-dir", t.TempDir(), "--node", url, "--user", "u", "shutdown"); exit != 64 || !strings.Contains(errText, "Pass --no-wait") {
		t.Errorf("shutdown of a remote node without --no-wait: exit %d, %s", exit, errText)
	}
}

func TestStopReportsInvalidPIDFile(t *testing.T) {
	dir, p := t.TempDir(), startDummyProcess(t)
	stops := 0
	fakeStoppableNode(t, dir, "node1", p.pid, func() { stops++ })
	invalidFile := filepath.Join(dir, "odd")
	if err := os.WriteFile(invalidFile, []byte("none"), 0o600); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{invalidFile: ". File contents: none", invalidFile + "er": ". Error: stat "} {
		_, exit, errText := runCtl(t, "", "--data-dir", dir, "stop", path)
		if exit != 69 || !strings.HasPrefix(errText, "Error:\ncould not read pid from file "+path+want) {
			t.Errorf("exit %d, %s", exit, errText)
		}
	}
	if stops != 2 {
		t.Errorf("the node was asked to stop %d times, want 2: as in RabbitMQ it stops despite the error", stops)
	}
}

func TestStopRequiresNodeNameIfAmbiguous(t *testing.T) {
	dir := t.TempDir()
	var stopped []string
	for _, name := range []string{"node1", "node2"} {
		fakeStoppableNode(t, dir, name, os.Getpid(), func() { stopped = append(stopped, name) })
	}
	_, exit, errText := runCtl(t, "", "--data-dir", dir, "stop")
	if exit != 64 || !strings.Contains(errText, "select one of node1, node2 with --node") || len(stopped) > 0 {
		t.Errorf("exit %d, %s; stopped %q", exit, errText, stopped)
	}
	if _, exit, errText := runCtl(t, "", "--data-dir", dir, "stop", "-n", "node2"); exit != 0 || len(stopped) != 1 || stopped[0] != "node2" {
		t.Errorf("exit %d, %s; stopped %q", exit, errText, stopped)
	}
}

func TestStopIdempotentSucceedsWithoutNode(t *testing.T) {
	staleDir := t.TempDir()
	writeControlFile(t, filepath.Join(staleDir, "a"), "node1", "http://"+harness.FreeAddress(t), "s")
	for _, args := range [][]string{{"-n", "node1"}, {}, {"-n", "node7"}} {
		if _, exit, errText := runCtl(t, "", append(args, "--data-dir", staleDir, "stop")...); exit != 69 {
			t.Errorf("%q: exit %d, %s", args, exit, errText)
		}
		out, exit, errText := runCtl(t, "", append(args, "--data-dir", staleDir, "stop", "--idempotent", "-q")...)
		if exit != 0 || !strings.HasSuffix(out, " is no longer running\n") {
			t.Errorf("%q: exit %d, %s%s", args, exit, out, errText)
		}
	}
}

func TestStopIdempotentFailsForARunningNodeWithoutALogin(t *testing.T) {
	running := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer running.Close()
	checkFails(t, "--node "+running.URL+" stop --idempotent", 69, "needs a login")
}
