//go:build !linux

package nemesis

import (
	"errors"
	"os"
	"syscall"
)

func ownNamespaces() *syscall.SysProcAttr { return nil }

func mountNames() error { return errors.ErrUnsupported }

func mountDisk(string, int) error { return errors.ErrUnsupported }

func unmount(string) error { return errors.ErrUnsupported }

func within(string, func() error) error { return errors.ErrUnsupported }

func openTap(string) (*os.File, error) { return nil, errors.ErrUnsupported }
