//go:build !linux

package container

import (
	"errors"
	"os"
	"syscall"
)

// The image is for Linux. Other systems have only `rabbitmq-server` with its pid file and -detached.

func reapOrphans() {}

func newSessionAttr() *syscall.SysProcAttr { return nil }

func openLog(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
}

func lock(string) (release func(), held bool) { return func() {}, false }

func checkWritable(string) error { return nil }

func ownedBy(uint32, string) bool { return false }

func isMountPoint(string) bool { return false }

func dropPrivileges(string, bool) error { return errors.ErrUnsupported }

func becomeImageUser() error { return errors.ErrUnsupported }
