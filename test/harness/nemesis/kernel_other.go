//go:build !linux

package nemesis

import (
	"errors"
	"os"
	"syscall"
)

func ownNamespaces() *syscall.SysProcAttr { return nil }

func mountNetnsDir() error { return errors.ErrUnsupported }

func mountDisk(string, int) error { return errors.ErrUnsupported }

func unmount(string) error { return errors.ErrUnsupported }

func inNetns(string, func() error) error { return errors.ErrUnsupported }

func openTap(string) (*os.File, error) { return nil, errors.ErrUnsupported }
