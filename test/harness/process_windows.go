package harness

import "syscall"

// Windows does not support these signals, so a test that sends one fails.
const (
	pause  = syscall.Signal(0x13)
	resume = syscall.Signal(0x12)
)

func processAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}
