//go:build unix

package local

import "syscall"

// nodeAttributes puts a node in its own process group, so that Ctrl-C in the terminal reaches only `up`,
// which then stops each node once.
func nodeAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
