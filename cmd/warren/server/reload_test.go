//go:build unix

package server

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// fakeSystemd listens on a notification socket. The returned function reads the next notification and fails
// the test unless it begins with want.
func fakeSystemd(t *testing.T, path string) (expect func(want string)) {
	t.Setenv("NOTIFY_SOCKET", path)
	l, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	if err := l.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	return func(want string) {
		t.Helper()
		b := make([]byte, 1000)
		if n, err := l.Read(b); err != nil || !strings.HasPrefix(string(b[:n]), want) {
			t.Fatalf("notification = %q, %v, want %s", b[:n], err, want)
		}
	}
}

func TestWaitingNodeCompletesStartJob(t *testing.T) {
	t.Chdir(t.TempDir()) // socket paths must be short
	expectNotify := fakeSystemd(t, "notify")
	s := &systemdNotifier{log: slog.New(slog.DiscardHandler)}
	for _, reason := range []string{"", "found\n1", "found\n1", "found 2", ""} {
		s.notifyWaiting(reason)
	}
	const status = "STATUS=Not serving clients; waiting for peers: "
	for _, want := range []string{status + "found 1", "READY=1", status + "found 2", "STATUS="} {
		expectNotify(want)
	}
}

func TestSIGHUPReloadsConfig(t *testing.T) {
	dir, err := os.MkdirTemp("", "warren") // socket paths must be short
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	expectNotify := fakeSystemd(t, filepath.Join(dir, "notify"))
	path, logFile := filepath.Join(dir, "warren.conf"), filepath.Join(dir, "log")
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text+"\nlog.file = "+logFile), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("")
	log, logWriter := io.Pipe()
	defer log.Close()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	c := Command()
	c.SetErr(logWriter)
	c.SetArgs([]string{"--config", path, "--data-dir", filepath.Join(dir, "data"), "--amqp-listen", "127.0.0.1:0", "--http-listen", "none",
		"--metrics-listen", "none", "--cluster-listen", "127.0.0.1:0"})
	runErr := make(chan error, 1)
	go func() {
		runErr <- c.ExecuteContext(ctx)
		logWriter.Close()
	}()
	lines := bufio.NewScanner(log)
	expectLog := func(want string) {
		t.Helper()
		for lines.Scan() {
			if strings.Contains(lines.Text(), want) {
				return
			}
		}
		t.Fatalf("the log ended without %q", want)
	}
	sendSIGHUP := func() {
		if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
	}
	expectLog("listening for AMQP connections")
	expectNotify("READY=1")
	for _, step := range []struct{ file, want string }{
		{"log.console.level = debug\nmax_message_size = 10\nbody_memory = 100MB", `changed="max_message_size, log.console.level" after_restart=body_memory`},
		{"max_mesage_size = 20", `msg="configuration reload failed; the previous configuration stays in effect" err=`},
	} {
		write(step.file)
		if err := os.Rename(logFile, logFile+".1"); err != nil {
			t.Fatal(err)
		}
		sendSIGHUP()
		expectLog(step.want)
		expectNotify("RELOADING=1\nMONOTONIC_USEC=")
		expectNotify("READY=1")
		if _, err := os.Stat(logFile); err != nil && !strings.Contains(step.want, "reload failed") {
			t.Errorf("the rotated log was not reopened: %v", err)
		}
	}
	go io.Copy(io.Discard, log) // ends with the node
	stop()
	if err := <-runErr; err != nil {
		t.Error(err)
	}
}
