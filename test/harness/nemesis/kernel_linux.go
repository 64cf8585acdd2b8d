package nemesis

import (
	"fmt"
	"os"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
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
func inNetns(host string, f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread ends with the goroutine
		ns, err := os.Open(namesDir + "/" + host)
		if err != nil {
			done <- err
			return
		}
		defer ns.Close()
		if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
			done <- fmt.Errorf("enter the network of %s: %w", host, err)
			return
		}
		done <- f()
	}()
	return <-done
}

// openTap creates a TAP device, which exists until the returned file is closed.
func openTap(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}
