package ctl

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"warren/management/api"
	"warren/management/client"
)

const passwordBytesMax = 4 << 10 // limit for a password on standard input

// ReadPassword reads a password from in, which keeps it out of the process list. On a terminal it prompts and
// disables echo.
func ReadPassword(ctx context.Context, in io.Reader) (string, error) {
	if f, ok := in.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		typed := promptPassword(ctx, int(f.Fd()))
		if typed == "" {
			return "", client.Fail(api.ExitData, "Password is not provided via argument or stdin")
		}
		return typed, nil
	}
	line, err := bufio.NewReader(io.LimitReader(in, passwordBytesMax)).ReadString('\n')
	if line == "" && err != nil {
		return "", client.Fail(api.ExitData, "Password is not provided via argument or stdin")
	}
	return strings.TrimRight(line, "\r\n"), nil
}

// promptPassword prompts at a terminal and returns the input, or "" if there is none. Ctrl-C cancels ctx
// instead of killing the process, so that echo can be restored.
func promptPassword(ctx context.Context, terminal int) string {
	before, err := term.GetState(terminal)
	if err != nil {
		return ""
	}
	fmt.Fprint(os.Stderr, "Password: ")
	defer fmt.Fprintln(os.Stderr)
	input := make(chan string, 1)
	go func() { // without input, runs until the process exits
		typed, _ := term.ReadPassword(terminal) // empty on error
		input <- string(typed)
	}()
	select {
	case typed := <-input:
		return typed
	case <-ctx.Done():
		_ = term.Restore(terminal, before) // fails only if the terminal is gone
		return ""
	}
}
