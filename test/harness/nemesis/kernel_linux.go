package nemesis

import (
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"warren/test/harness/netns"
)

// ownNamespaces returns attributes that give a process its own network and mount namespaces.
func ownNamespaces() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
}

// mountNetnsDir mounts a private directory for namespace names.
func mountNetnsDir() error {
	if err := os.MkdirAll(namesDir, 0o755); err != nil {
		return err
	}
	return unix.Mount("none", namesDir, "tmpfs", 0, "")
}

func mountDisk(dir string, mib int) error {
	return unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%dm,mode=700", mib))
}

func unmount(dir string) error { return unix.Unmount(dir, unix.MNT_DETACH) }

// inNetns calls f on a thread in a host's network namespace. Sockets that f creates stay in that namespace.
func inNetns(host string, f func() error) error { return netns.Do(namesDir+"/"+host, f) }

func openTap(name string) (*os.File, error) { return netns.OpenTAP(name) }
