package up

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/cmd/warren/local"
	"warren/test/harness"
)

// fakeNodeVariable is the variable that makes the test binary act as a node: "ready" serves /readyz until its parent
// stops it, and "broken" logs an error and exits.
const fakeNodeVariable = "WARREN_TEST_FAKE_NODE"

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "local" { // the cluster's cleaner
		c := local.Command()
		c.SetArgs(os.Args[2:])
		if c.Execute() != nil {
			os.Exit(1)
		}
		return
	}
	switch os.Getenv(fakeNodeVariable) {
	case "":
		os.Exit(m.Run())
	case "broken":
		fmt.Fprintln(os.Stderr, "the disk is on fire")
		os.Exit(3)
	case "ready":
		runFakeNode(os.Args)
	}
}

func runFakeNode(args []string) {
	ctx := local.WithParent(context.Background())
	var addr string
	for i, a := range args {
		if a == "--http-listen" {
			addr = args[i+1]
		}
	}
	srv := &http.Server{Addr: addr, ReadHeaderTimeout: time.Second, Handler: http.NotFoundHandler()}
	mux := http.NewServeMux()
	mux.HandleFunc("/readyz", func(http.ResponseWriter, *http.Request) {})
	srv.Handler = mux
	context.AfterFunc(ctx, func() { srv.Close() })
	if err := srv.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// outputBuffer collects the output of `up` and lets a test wait for a substring.
type outputBuffer struct {
	mu      sync.Mutex
	text    bytes.Buffer
	changed chan struct{} // signaled after each write
}

func newOutputBuffer() *outputBuffer { return &outputBuffer{changed: make(chan struct{}, 1)} }

func (s *outputBuffer) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.text.Write(b)
	select {
	case s.changed <- struct{}{}:
	default:
	}
	return len(b), nil
}

func (s *outputBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

func (s *outputBuffer) await(t *testing.T, substring string) {
	t.Helper()
	deadline := time.After(time.Minute)
	for !strings.Contains(s.String(), substring) {
		select {
		case <-s.changed:
		case <-deadline:
			t.Fatalf("%q was not printed; output:\n%s", substring, s)
		}
	}
}

// startUpCommand runs `up` in the background, with the test binary as the node executable.
func startUpCommand(t *testing.T, o local.Options) (out *outputBuffer, stop func(), result <-chan error) {
	t.Helper()
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	out = newOutputBuffer()
	done := make(chan error, 1)
	go func() { done <- up(ctx, options{Options: o}, exe, out, out) }()
	return out, cancel, done
}

func TestUpPrintsAndStopsNodes(t *testing.T) {
	t.Setenv(fakeNodeVariable, "ready")
	o := local.Options{Nodes: 3, DataDir: t.TempDir(), BasePort: harness.BasePort(t, 3)}
	out, stop, result := startUpCommand(t, o)
	out.await(t, "The cluster is ready")
	for i := range 3 {
		for _, want := range []string{
			fmt.Sprintf("node%d", i+1),
			fmt.Sprintf("amqp://127.0.0.1:%d ", o.BasePort+i),
			fmt.Sprintf("http://127.0.0.1:%d ", o.BasePort+10000+i),
			filepath.Join(o.DataDir, fmt.Sprintf("node%d", i+1)),
		} {
			if !strings.Contains(out.String(), want) {
				t.Errorf("the table lacks %q:\n%s", want, out)
			}
		}
	}
	stop()
	if err := <-result; err != nil {
		t.Errorf("up = %v, want nil", err)
	}
	if got := strings.Count(out.String(), ") stopped\n"); got != 3 {
		t.Errorf("%d nodes stopped, want 3:\n%s", got, out)
	}
	if c, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", o.BasePort+10000)); err == nil {
		c.Close()
		t.Error("a port is still in use")
	}
}

func TestUpReportsExitedNode(t *testing.T) {
	t.Setenv(fakeNodeVariable, "ready")
	o := local.Options{Nodes: 2, DataDir: filepath.Join(t.TempDir(), "my data"), BasePort: harness.BasePort(t, 2)}
	out, stop, result := startUpCommand(t, o)
	out.await(t, "The cluster is ready")
	if p, err := os.FindProcess(pidOf(t, out.String(), "node2")); err != nil || p.Kill() != nil {
		t.Fatal(err)
	}
	out.await(t, "exited (signal: killed)")
	out.await(t, "  warren local restart node2 --data-dir '"+o.DataDir+"'\n")
	stop()
	if err := <-result; err != nil {
		t.Errorf("up = %v, want nil", err)
	}
}

func TestUpOffersNoRestartWhenItEnds(t *testing.T) {
	t.Setenv(fakeNodeVariable, "ready")
	out, _, result := startUpCommand(t, local.Options{Nodes: 1, DataDir: t.TempDir(), BasePort: harness.BasePort(t, 1)})
	out.await(t, "The cluster is ready")
	if p, err := os.FindProcess(pidOf(t, out.String(), "node1")); err != nil || p.Kill() != nil {
		t.Fatal(err)
	}
	if err := <-result; err == nil || strings.Contains(out.String(), "local restart") {
		t.Errorf("up = %v, want an error, and no command that needs a running cluster:\n%s", err, out)
	}
}

func TestLocalStatusFollowsTheNodes(t *testing.T) {
	t.Setenv(fakeNodeVariable, "ready")
	o := local.Options{Nodes: 2, DataDir: t.TempDir(), BasePort: harness.BasePort(t, 2)}
	out, stop, result := startUpCommand(t, o)
	defer func() { stop(); <-result }()
	out.await(t, "The cluster is ready")
	runLocal := func(args ...string) string {
		var printed strings.Builder
		c := local.Command()
		c.SetOut(&printed)
		c.SetArgs(append(args, "--data-dir", o.DataDir))
		if err := c.ExecuteContext(t.Context()); err != nil {
			t.Fatal(err)
		}
		return printed.String()
	}
	for _, step := range []struct{ action, want string }{
		{"freeze", `\d+ +frozen`},
		{"kill", `- +exited \(signal: killed\)`},
		{"restart", `\d+ +ready`},
		{"stop", `- +stopped`},
	} {
		runLocal(step.action, "node2")
		want := regexp.MustCompile(`\nnode1 .*\d +ready\nnode2 .* ` + step.want + `\n$`)
		if got := runLocal("status"); !want.MatchString(got) {
			t.Errorf("after %s, the status does not match %s:\n%s", step.action, want, got)
		}
	}
	want := fmt.Sprintf(`{"name":"node2","state":"stopped","amqp_address":"127.0.0.1:%d",`, o.BasePort+1)
	if got := runLocal("status", "--json"); !strings.Contains(got, want) {
		t.Errorf("%s lacks %s", got, want)
	}
}

// pidOf returns a node's PID from the table that `up` prints.
func pidOf(t *testing.T, table, name string) int {
	t.Helper()
	for line := range strings.Lines(table) {
		if f := strings.Fields(line); len(f) >= 5 && f[0] == name {
			pid, err := strconv.Atoi(f[3])
			if err != nil {
				t.Fatal(err)
			}
			return pid
		}
	}
	t.Fatalf("%s is not in the table:\n%s", name, table)
	return 0
}

func TestUpReportsStartupFailure(t *testing.T) {
	t.Setenv(fakeNodeVariable, "broken")
	_, _, result := startUpCommand(t, local.Options{Nodes: 1, DataDir: t.TempDir(), BasePort: harness.BasePort(t, 1)})
	err := <-result
	if err == nil || !strings.Contains(err.Error(), "the disk is on fire") || !strings.Contains(err.Error(), "exit status 3") {
		t.Errorf("up = %v, want the exit status and the log's end", err)
	}
}

func TestUpReportsPortInUse(t *testing.T) {
	t.Setenv(fakeNodeVariable, "broken")
	base := harness.BasePort(t, 2)
	for _, tt := range []struct {
		port int
		want string
	}{
		{base + 1, "AMQP of node2"},
		{base + 10000, "HTTP of node1"},
		{base + 20001, "cluster of node2"},
	} {
		ln, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", tt.port))
		if err != nil {
			t.Fatal(err)
		}
		_, _, result := startUpCommand(t, local.Options{Nodes: 2, DataDir: t.TempDir(), BasePort: base})
		err = <-result
		ln.Close()
		want := fmt.Sprintf("port %d (%s) is in use", tt.port, tt.want)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("up = %v, want %q", err, want)
		}
	}
}

func TestUpRejectsContradictions(t *testing.T) {
	t.Setenv(fakeNodeVariable, "broken")
	for line, want := range map[string]string{
		"--temp pytest":           "put -- before it",
		"--temp --":               "no command",
		"--temp --json -- true":   "AMQP_URLS",
		"--temp --data-dir x":     "TMPDIR",
		"--temp --base-port 6000": "free ports",
		"--temp --streams=6000":   "free ports",
	} {
		c := Command()
		c.SilenceErrors, c.SilenceUsage = true, true
		c.SetArgs(strings.Fields(line))
		if err := c.Execute(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("up %s: %v, want %q", line, err, want)
		}
	}
}

func TestURLsEscapeTheLogin(t *testing.T) {
	if got, want := escapeLogin("a@b", "p,/:"), "a%40b:p%2C%2F%3A@"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
