//go:build linux && (amd64 || arm64)

// Own-volume changes the owner of empty, root-owned directories that are mounted at the image's data paths to
// user 999. The image installs it with CAP_CHOWN, so it does not trust its caller: it reads no arguments,
// variables or input. It prints each changed path, and each refusal to standard error.
package main

import (
	"errors"
	"os"
	"runtime"
	"strings"
	"syscall"
	"unsafe"
)

const (
	nodeUID = 999
	// dataPaths lists the fixed data paths. It repeats those of volumes.roots in cmd/warren/container.
	dataPaths = `/var/lib/warren /var/lib/rabbitmq /var/lib/rabbitmq/mnesia
		/bitnami /bitnami/rabbitmq /bitnami/rabbitmq/mnesia /opt/bitnami/rabbitmq/.rabbitmq/mnesia`
)

func main() {
	if len(os.Args) > 1 || os.Getuid() != nodeUID {
		println("only user 999 may run this program, and without arguments")
		os.Exit(2)
	}
	for path := range strings.FieldsSeq(dataPaths) {
		if err := chownMount(path); err != nil && !errors.Is(err, syscall.ENOENT) {
			println(path + ": " + err.Error())
		}
	}
}

// chownMount changes the owner of path if it is an empty, root-owned mount point. It checks and changes the
// directory through one file descriptor, so a rename cannot swap the directory in between.
func chownMount(path string) error {
	const flags, mayWrite = syscall.O_RDONLY | syscall.O_DIRECTORY | syscall.O_NOFOLLOW, 2
	fd, err := syscall.Open("/", flags, 0)
	for name := range strings.SplitSeq(path[1:], "/") {
		if err == nil {
			fd, err = syscall.Openat(fd, name, flags, 0) // the few parent descriptors stay open until the process exits
		}
	}
	if err != nil || syscall.Faccessat(fd, ".", mayWrite, 0) == nil {
		return err
	}
	if !isMountPoint(fd, ".") {
		return errors.New("not a mount point")
	}
	if s := new(syscall.Stat_t); syscall.Fstat(fd, s) != nil || s.Uid != 0 {
		return errors.New("does not belong to root")
	}
	// Require an empty directory, because its new owner could replace any entry that is not a mount point.
	dir := os.NewFile(uintptr(fd), path)
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	if err != nil {
		return err
	}
	for _, name := range names {
		if name != "lost+found" && !isMountPoint(fd, name) {
			return errors.New("not empty")
		}
	}
	if err := syscall.Fchown(fd, nodeUID, -1); err != nil {
		return os.NewSyscallError("chown", err)
	}
	_, err = os.Stdout.WriteString(path + "\n")
	return err
}

// isMountPoint calls statx(2), which package syscall lacks. Before Linux 5.8 it reports false.
func isMountPoint(dir int, name string) bool {
	const noFollow, mountRoot = 0x100, 0x2000 // AT_SYMLINK_NOFOLLOW, STATX_ATTR_MOUNT_ROOT
	statx := map[string]uintptr{"amd64": 332, "arm64": 291}[runtime.GOARCH]
	var result [32]uint64 // the second word is stx_attributes
	text := append([]byte(name), 0)
	_, _, errno := syscall.Syscall6(statx, uintptr(dir), uintptr(unsafe.Pointer(&text[0])), noFollow, 0, uintptr(unsafe.Pointer(&result)), 0)
	return errno == 0 && result[1]&mountRoot != 0
}
