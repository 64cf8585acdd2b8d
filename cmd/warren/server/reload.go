package server

import (
	"context"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/term"

	"warren/node"
)

// handleSIGHUP has the configuration read again whenever this process gets SIGHUP, until ctx ends.
// One from a terminal that was closed stops the node instead: nobody would see it any more.
func handleSIGHUP(ctx context.Context, stop, reload func()) {
	c := make(chan os.Signal, 1)
	signal.Notify(c, syscall.SIGHUP)
	defer signal.Stop(c)
	stdin := int(os.Stdin.Fd())
	atTerminal := term.IsTerminal(stdin)
	for {
		select {
		case <-c:
		case <-ctx.Done():
			return
		}
		if atTerminal && !term.IsTerminal(stdin) {
			stop()
			return
		}
		reload()
	}
}

// reloader reads the configuration and has the logs and the node go by it. One that is wrong
// changes nothing.
func reloader(load func() (node.Config, error), to *outputs, apply func(node.Config), log *slog.Logger) func() {
	return func() {
		cfg, err := load()
		if err == nil {
			err = to.open(&cfg)
		}
		if err != nil {
			log.Error("configuration reload failed; the previous configuration stays in effect", "err", err)
			return
		}
		apply(cfg)
	}
}
