package nemesis

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"warren/test/harness"
)

const (
	// dirEnv is the folder of a run, and says that this process is in namespaces
	// of its own.
	dirEnv = "WARREN_PARTITION_DIR"
	// reportFile is in the folder of a test that failed, and keeps that.
	reportFile = "report.txt"
)

// inNamespaces tells whether this process has network and mounts of its own.
func inNamespaces() bool { return os.Getenv(dirEnv) != "" }

// Main is for TestMain of packages whose burrows have networks of their own: the tests run
// where nobody else sees these.
func Main(m harness.Runner) int {
	if Missing() != "" {
		return harness.Main(m)
	}
	if !inNamespaces() {
		return harness.Main(namespaceRunner{m})
	}
	if err := mountNetnsDir(); err != nil {
		fmt.Fprintln(os.Stderr, "make room for the names of namespaces:", err)
		return 1
	}
	return harness.Main(m)
}

// Missing is what networks of nodes need and this machine lacks; "" if there can be some.
func Missing() string {
	if runtime.GOOS != "linux" {
		return "network namespaces are Linux's"
	}
	if os.Geteuid() != 0 {
		return "network namespaces need root"
	}
	for _, program := range []string{"ip", "nft"} {
		if _, err := exec.LookPath(program); err != nil {
			return program + " is not installed; on Debian: apt-get install iproute2 nftables"
		}
	}
	return ""
}

// namespaceRunner runs the tests in a second process of this program, whose network
// and mounts are its own. All that is made there, links and the names of further
// namespaces, goes with its last process, however that ends; nothing of it is
// ever seen on the host, and any number of runs can go beside each other.
type namespaceRunner struct{ m harness.Runner }

// Run is what the harness calls when there is a binary.
func (e namespaceRunner) Run() int {
	if testing.Short() {
		return e.m.Run()
	}
	dir, err := os.MkdirTemp("", "warren-partition-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer removePassedTests(dir)
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Env = append(os.Environ(), dirEnv+"="+dir, "WARREN_LOOPBACK_USERS=none", // clients have a host of their own
		"WARREN_DISK_FREE_LIMIT=1") // what else is on the disk is not judged here
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = ownNamespaces()
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	runtime.LockOSThread() // it dies with the thread that started it
	if err := cmd.Start(); err != nil {
		fmt.Fprintf(os.Stderr, "start the tests in namespaces of their own: %v\n", err)
		return 1
	}
	go func() {
		for range signals {
			_ = cmd.Process.Kill() // its nodes die with it
		}
	}()
	err = cmd.Wait()
	var exit *exec.ExitError
	switch {
	case err == nil:
		return 0
	case errors.As(err, &exit) && exit.ExitCode() > 0:
		return exit.ExitCode()
	}
	fmt.Fprintln(os.Stderr, "tests in namespaces of their own:", err)
	return 1
}

// removePassedTests removes what tests left in the folder of a run, but for those that failed.
func removePassedTests(dir string) {
	tests, _ := os.ReadDir(dir)
	for _, test := range tests {
		path := filepath.Join(dir, test.Name())
		if _, err := os.Stat(filepath.Join(path, reportFile)); err != nil {
			os.RemoveAll(path)
		}
	}
	os.Remove(dir) // if there is nothing in it
}
