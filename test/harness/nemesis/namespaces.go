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

	"warren/internal/longtest"
	"warren/test/harness"
)

const (
	// dirEnv holds the run's directory. It is set only in the process that has its own namespaces.
	dirEnv = "WARREN_PARTITION_DIR"
	// reportFile is written to the directory of a failed test, and prevents its removal.
	reportFile = "report.txt"
)

// inNamespaces reports whether this process has its own network and mount namespaces.
func inNamespaces() bool { return os.Getenv(dirEnv) != "" }

// Main is called from TestMain of packages whose testbeds need virtual networks. It runs the tests in private
// namespaces.
func Main(m harness.Runner) int {
	if MissingRequirement() != "" {
		return harness.Main(m)
	}
	if !inNamespaces() {
		return harness.Main(namespaceRunner{m})
	}
	if err := mountNetnsDir(); err != nil {
		fmt.Fprintln(os.Stderr, "mount the namespace directory:", err)
		return 1
	}
	return harness.Main(m)
}

// MissingRequirement returns the reason why this machine cannot create virtual networks, or "" if it can.
func MissingRequirement() string {
	if runtime.GOOS != "linux" {
		return "network namespaces require Linux"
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

// namespaceRunner runs the tests in a child process with its own network and mount namespaces. The links and
// namespace names created there disappear with the last process, however it exits. They are invisible on the
// host, so runs can be concurrent.
type namespaceRunner struct{ m harness.Runner }

func (e namespaceRunner) Run() int {
	if !longtest.Enabled() {
		return e.m.Run()
	}
	dir, err := os.MkdirTemp("", "warren-partition-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer removePassedTests(dir)
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Env = append(os.Environ(), dirEnv+"="+dir, "WARREN_LOOPBACK_USERS=none", // clients connect from another host
		"WARREN_DISK_FREE_LIMIT=1") // ignore other usage of the disk
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = ownNamespaces()
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	runtime.LockOSThread() // the child is killed when this thread exits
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

func removePassedTests(dir string) {
	tests, _ := os.ReadDir(dir)
	for _, test := range tests {
		path := filepath.Join(dir, test.Name())
		if _, err := os.Stat(filepath.Join(path, reportFile)); err != nil {
			os.RemoveAll(path)
		}
	}
	os.Remove(dir) // succeeds only if it is empty
}
