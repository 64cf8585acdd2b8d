package manual

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// waitTimeout limits every command and every wait.
	waitTimeout = 2 * time.Minute
	// searchPath puts the stubs in testdata/programs first.
	searchPath = "PATH=/run/programs:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
)

// machine is a set of namespaces with its own file system, network, host name and processes.
type machine struct {
	name        string
	initProcess *exec.Cmd // testdata/boot; all other processes die with it
	initStdin   io.Closer // the init process exits when this is closed, even if the test crashes
	service     *serviceManager
	agent       http.Server // backs the stubs for systemctl and ssh
}

// boot starts a machine that has no network link yet. dir is an empty directory.
func boot(name, dir, binary, repository string) (*machine, error) {
	m := &machine{name: name}
	m.service = &serviceManager{machine: m}
	m.initProcess = exec.Command(filepath.Join(repository, "test/install/manual/testdata/boot"), name, dir, binary, repository)
	m.initProcess.Env = []string{searchPath}
	m.initProcess.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS | syscall.CLONE_NEWPID,
	}
	var stderr bytes.Buffer
	m.initProcess.Stderr = &stderr
	stdout, err := m.initProcess.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if m.initStdin, err = m.initProcess.StdinPipe(); err != nil {
		return nil, err
	}
	if err := m.initProcess.Start(); err != nil {
		return nil, err
	}
	if line, _ := bufio.NewReader(stdout).ReadString('\n'); line != "booted\n" {
		m.powerOff()
		return nil, fmt.Errorf("boot %s: %s", name, &stderr)
	}
	return m, nil
}

// powerOff kills the machine's processes and discards its files.
func (m *machine) powerOff() {
	m.service.disableRestarts()
	m.initStdin.Close()
	m.agent.Close()
	_ = m.initProcess.Wait() // fails if the machine is already off
}

// inNamespaces calls f on a thread in some of the machine's namespaces. Sockets and processes that f creates stay there.
func (m *machine) inNamespaces(kinds []string, f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
		err := unix.Unshare(unix.CLONE_FS)
		for _, kind := range kinds {
			if err == nil {
				err = setNamespace(fmt.Sprintf("/proc/%d/ns/%s", m.initProcess.Process.Pid, kind))
			}
		}
		if err == nil {
			err = f()
		}
		done <- err
	}()
	return <-done
}

func setNamespace(path string) error {
	ns, err := os.Open(path)
	if err != nil {
		return err
	}
	defer ns.Close()
	return unix.Setns(int(ns.Fd()), 0)
}

// inAllNamespaces calls f in all of the machine's namespaces. The mount namespace is entered last, because it
// hides the host's /proc.
func (m *machine) inAllNamespaces(f func() error) error {
	return m.inNamespaces([]string{"net", "uts", "pid", "mnt"}, f)
}

func (m *machine) inNetwork(f func() error) error { return m.inNamespaces([]string{"net"}, f) }

// shellCommand returns a command that runs script as root and stops at the first failure.
func shellCommand(ctx context.Context, script string) *exec.Cmd {
	// Without the exit, bash would replace itself with the last command, and could not reap a background job.
	cmd := exec.CommandContext(ctx, "/bin/bash", "-e", "-o", "pipefail", "-c", script+"\nexit")
	cmd.Dir, cmd.Env = "/root", []string{searchPath, "HOME=/root"}
	cmd.WaitDelay = waitTimeout / 4 // for background processes that keep the output open
	return cmd
}

// run runs a script on the machine, and returns its standard output and error.
func (m *machine) run(script string, stdin io.Reader) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	var out bytes.Buffer
	cmd := shellCommand(ctx, script)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, &out, &out
	err := m.inAllNamespaces(cmd.Start)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		err = fmt.Errorf("on %s: %w\n%s\nOutput:\n%s", m.name, err, strings.TrimSpace(script), &out)
	}
	return out.String(), err
}

// dial connects from the machine to an IP address.
func (m *machine) dial(network, address string) (conn net.Conn, err error) {
	err = m.inNetwork(func() error {
		conn, err = net.DialTimeout(network, address, waitTimeout)
		return err
	})
	return conn, err
}

// startAgent starts the server that the systemctl and ssh stubs call. find returns the machine with a given
// name, or nil.
func (m *machine) startAgent(find func(name string) *machine) error {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /systemctl", func(w http.ResponseWriter, r *http.Request) {
		if err := m.service.systemctl(r.Context(), w, strings.Fields(r.Header.Get("Arguments"))); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	mux.HandleFunc("POST /ssh/{host}", func(w http.ResponseWriter, r *http.Request) {
		other := find(r.PathValue("host"))
		if other == nil {
			http.Error(w, "no such machine", http.StatusNotFound)
			return
		}
		out, err := other.run(r.Header.Get("Arguments"), r.Body)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		fmt.Fprint(w, out)
	})
	m.agent.Handler = mux
	return m.inNetwork(func() error {
		listener, err := net.Listen("unix", "@lab")
		if err == nil {
			go m.agent.Serve(listener)
		}
		return err
	})
}
