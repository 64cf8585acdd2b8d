package ctl

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"warren/internal/simtime"
)

// openPTY opens a pseudo-terminal and returns its master and slave sides.
func openPTY(t *testing.T) (ptmx, tty *os.File) {
	t.Helper()
	ptmx, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skip("pseudo-terminals are unavailable: ", err)
	}
	t.Cleanup(func() { ptmx.Close() })
	var number, unlocked int32
	for request, arg := range map[uintptr]*int32{syscall.TIOCGPTN: &number, syscall.TIOCSPTLCK: &unlocked} {
		if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, ptmx.Fd(), request, uintptr(unsafe.Pointer(arg))); errno != 0 {
			t.Fatal(errno)
		}
	}
	tty, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tty.Close() })
	return ptmx, tty
}

// awaitEcho waits until the terminal's echo flag equals enabled.
func awaitEcho(t *testing.T, tty *os.File, enabled bool) {
	t.Helper()
	for t.Context().Err() == nil {
		var mode syscall.Termios
		if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, tty.Fd(), syscall.TCGETS, uintptr(unsafe.Pointer(&mode))); errno != 0 {
			t.Fatal(errno)
		}
		if enabled == (mode.Lflag&syscall.ECHO != 0) {
			return
		}
	}
}

func TestInterruptedPromptRestoresEcho(t *testing.T) {
	ptmx, tty := openPTY(t)
	// The synctest bubble waits for the goroutine that is still reading. That goroutine could otherwise read
	// from the next test's terminal, which would reuse the file descriptor.
	simtime.Test(t, func(t *testing.T) {
		c := Command("rabbitmqctl")
		c.SetIn(tty)
		c.SetArgs([]string{"hash_password"})
		ctx, interrupt := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- c.ExecuteContext(ctx) }()
		awaitEcho(t, tty, false)
		interrupt()
		if err := <-done; err == nil {
			t.Error("command succeeded without a password")
		}
		awaitEcho(t, tty, true)
		if _, err := io.WriteString(ptmx, "\n"); err != nil {
			t.Fatal(err)
		}
	})
}

func TestPasswordPromptDisablesEcho(t *testing.T) {
	ptmx, tty := openPTY(t)
	var out bytes.Buffer
	c := Command("rabbitmqctl")
	c.SetIn(tty)
	c.SetOut(&out)
	c.SetArgs([]string{"hash_password"})
	done := make(chan error, 1)
	go func() { done <- c.ExecuteContext(t.Context()) }()
	awaitEcho(t, tty, false) // earlier input would be echoed
	if _, err := io.WriteString(ptmx, "s3cret\n"); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil || len(out.String()) < 40 {
		t.Errorf("got %q, %v", out.String(), err)
	}
	if _, err := io.WriteString(tty, "end"); err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 100)
	n, err := ptmx.Read(buf)
	if err != nil || strings.Contains(string(buf[:n]), "s3cret") {
		t.Errorf("the terminal shows %q, %v", buf[:n], err)
	}
}
