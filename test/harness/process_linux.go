package harness

import "syscall"

// Signals that suspend and resume a node's process.
const (
	pause  = syscall.SIGSTOP
	resume = syscall.SIGCONT
)

func processAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
