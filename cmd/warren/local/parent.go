package local

import (
	"context"
	"io"
	"os"
	"time"
)

// parentVariable is set for a node, or an `up`, that runs as the child of another process. The parent holds
// the write end of standard input and writes nothing: when it closes the pipe or dies, the child stops.
// Unlike signals, this works on every OS.
const parentVariable = "WARREN_STOP_WITH_STDIN"

// WithParent returns a context that is canceled when the parent exits or closes standard input, if
// parentVariable is set. The process is terminated if it is still running long after that.
func WithParent(ctx context.Context) context.Context {
	if os.Getenv(parentVariable) == "" {
		return ctx
	}
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // an error is treated like EOF
		cancel()
		time.Sleep(2 * stopTimeout) // `up` waits for its nodes
		os.Exit(1)
	}()
	return ctx
}
