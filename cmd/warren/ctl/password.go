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
		password := promptPassword(ctx, int(f.Fd()))
		if password == "" {
			return "", client.Fail(api.ExitData, "Password is not provided via argument or stdin")
		}
		return password, nil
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
	savedState, err := term.GetState(terminal)
	if err != nil {
		return ""
	}
	fmt.Fprint(os.Stderr, "Password: ")
	defer fmt.Fprintln(os.Stderr)
	input := make(chan string, 1)
	go func() { // without input, runs until the process exits
		password, _ := term.ReadPassword(terminal) // empty on error
		input <- string(password)
	}()
	select {
	case password := <-input:
		return password
	case <-ctx.Done():
		_ = term.Restore(terminal, savedState) // fails only if the terminal is gone
		return ""
	}
}
