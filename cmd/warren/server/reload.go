package server

import (
	"context"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/term"

	"warren/node/settings"
)

// handleSIGHUP calls reload on each SIGHUP until ctx ends. If the signal comes from a closed terminal, it
// calls stop instead, so that the node does not keep running unattended.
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

// newReloadFunc returns a function that loads the configuration and applies it to the logs and the node. An
// invalid configuration changes nothing.
func newReloadFunc(load func() (settings.Config, error), logOutputs *logOutputSet, apply func(settings.Config), log *slog.Logger) func() {
	return func() {
		cfg, err := load()
		if err == nil {
			err = logOutputs.open(&cfg)
		}
		if err != nil {
			log.Error("configuration reload failed; the previous configuration stays in effect", "err", err)
			return
		}
		apply(cfg)
	}
}
