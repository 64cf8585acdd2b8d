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

const passwordBytesMax = 4 << 10 // of a password from the standard input

// ReadPassword takes the password that stands in no argument, where others on
// the machine could see it, from the standard input. On a terminal it asks for it,
// and nothing that is typed is seen.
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

// promptPassword asks at a terminal, until ctx ends: Ctrl-C ends that, and not this process. Else nothing
// would be seen any more of what is typed there. The answer is "" if there is none.
func promptPassword(ctx context.Context, terminal int) string {
	before, err := term.GetState(terminal)
	if err != nil {
		return ""
	}
	fmt.Fprint(os.Stderr, "Password: ")
	defer fmt.Fprintln(os.Stderr)
	input := make(chan string, 1)
	go func() { // ends with the process if nobody types
		typed, _ := term.ReadPassword(terminal) // an error leaves nothing
		input <- string(typed)
	}()
	select {
	case typed := <-input:
		return typed
	case <-ctx.Done():
		_ = term.Restore(terminal, before) // or there is no terminal any more
		return ""
	}
}
