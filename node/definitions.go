package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
	"warren/mq"
)

const (
	// definitionsRetry is how long the node waits before it tries again to import
	// definitions that a cluster without a majority, say, did not take.
	definitionsRetry = 5 * time.Second
	// definitionsWait is how long one file may take.
	definitionsWait = 10 * time.Minute
)

// loadDefinitions imports the files that the configuration names. Every node of a
// cluster may have them: what is there stays as it is.
func (n *Node) loadDefinitions(ctx context.Context) {
	if n.cfg.LoadDefinitions == "" {
		return
	}
	files := []string{n.cfg.LoadDefinitions}
	if info, err := os.Stat(files[0]); err == nil && info.IsDir() {
		files, _ = filepath.Glob(filepath.Join(files[0], "*.json")) // sorted; the pattern is well-formed
	}
	for _, file := range files {
		for !n.loadFile(ctx, file) {
			select {
			case <-ctx.Done():
				return
			case <-time.After(definitionsRetry):
			}
		}
	}
}

// loadFile reports whether a file is done with, for better or worse.
func (n *Node) loadFile(ctx context.Context, file string) bool {
	b, err := os.ReadFile(file)
	if err != nil {
		n.slog.Error("definitions not loaded", "file", file, "err", err)
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, definitionsWait)
	defer cancel()
	var leftOut []string
	if _, err = n.Current(ctx); err == nil { // the import compares the file with Views that are at least as new
		leftOut, err = definitions.Import(ctx, n, b)
	}
	for _, what := range leftOut {
		n.slog.Warn("left out of definitions", "file", file, "what", what)
	}
	var refused *api.Error
	switch {
	case errors.As(err, &refused) && refused.Exit == api.ExitData:
		n.slog.Error("definitions not loaded", "file", file, "err", err)
	case err != nil:
		n.slog.Warn("definitions not loaded yet", "file", file, "err", err)
		return ctx.Err() != nil
	default:
		n.slog.Info("definitions loaded", "file", file)
	}
	return true
}

// Capture holds on to what is in all durable queues, for a backup.
func (n *Node) Capture(ctx context.Context) (api.Captured, error) {
	r, err := n.broker.Capture(ctx)
	if err != nil {
		return nil, err
	}
	return r, nil
}

// RestoreMessages puts messages out of a backup into a queue.
func (n *Node) RestoreMessages(ctx context.Context, to *meta.Queue, from uint64, all []mq.Stored) (int, error) {
	return n.broker.Restore(ctx, to, from, all)
}
