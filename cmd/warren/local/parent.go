package local

import (
	"context"
	"io"
	"os"
	"time"
)

// parentVariable is set for a node, or an `up`, that another process has started for
// itself, as `up` does with nodes. That process holds the other end of the standard
// input, and sends nothing: when it closes it, or dies, the node stops. All systems can
// do this, and not all can send a signal.
const parentVariable = "WARREN_STOP_WITH_STDIN"

// WithParent ends a context with the process that started this one, if parentVariable
// says so. What has not ended by itself long after is ended.
func WithParent(ctx context.Context) context.Context {
	if os.Getenv(parentVariable) == "" {
		return ctx
	}
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // an error is an end as well
		cancel()
		time.Sleep(2 * stopTimeout) // `up` waits for its nodes
		os.Exit(1)
	}()
	return ctx
}
