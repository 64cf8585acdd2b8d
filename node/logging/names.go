package logging

import (
	"cmp"
	"context"
	"log/slog"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
)

// Directory has the names of nodes and queues. Its methods return "" for an unknown ID. They must not take a lock
// under which anything is logged.
type Directory interface {
	NodeName(id string) string
	QueueName(id uint64) string
}

// Names puts names in place of the IDs in log records, also within errors and the texts of libraries. The code that
// logs therefore needs to know only IDs. The zero value knows no names, and is ready for concurrent use.
type Names struct{ directory atomic.Pointer[Directory] }

// SetDirectory sets the source of the names.
func (n *Names) SetDirectory(d Directory) { n.directory.Store(&d) }

// Wrap returns a logger that passes its records to log, with names. It leaves the attributes of Logger.With unchanged,
// and also debug records, whose readers must tell a node from its successor of the same name.
func (n *Names) Wrap(log *slog.Logger) *slog.Logger { return slog.New(namingHandler{log.Handler(), n}) }

var (
	nodeIDPattern  = regexp.MustCompile(`\b[0-9a-f]{16}\b`)
	queueIDPattern = regexp.MustCompile(`\bqueue \d+\b`)

	// verbatimKeys are the attributes that an operator may have to copy: explicit IDs, paths, names and commands.
	verbatimKeys = []string{"id", "dir", "file", "path", "saved_in", "record", "name", "queue", "last_queue", "stream", "vhost", "user", "warning"}
)

type namingHandler struct {
	slog.Handler
	names *Names
}

// Handle implements slog.Handler.
func (h namingHandler) Handle(ctx context.Context, record slog.Record) error {
	d := h.names.directory.Load()
	if d == nil || record.Level < slog.LevelInfo {
		return h.Handler.Handle(ctx, record)
	}
	named := slog.NewRecord(record.Time, record.Level, record.Message, record.PC)
	for a := range record.Attrs {
		named.AddAttrs(nameAttr(*d, a))
	}
	return h.Handler.Handle(ctx, named)
}

// WithAttrs implements slog.Handler.
func (h namingHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return namingHandler{h.Handler.WithAttrs(attrs), h.names}
}

// WithGroup implements slog.Handler.
func (h namingHandler) WithGroup(name string) slog.Handler {
	return namingHandler{h.Handler.WithGroup(name), h.names}
}

// nameAttr keeps the type of a value that has no known ID.
func nameAttr(d Directory, a slog.Attr) slog.Attr {
	kind := a.Value.Kind()
	if kind == slog.KindUint64 && (a.Key == "queue" || a.Key == "stream") {
		return slog.String(a.Key, cmp.Or(d.QueueName(a.Value.Uint64()), a.Value.String()))
	}
	mayHaveText := kind == slog.KindString || kind == slog.KindAny
	if !mayHaveText || slices.Contains(verbatimKeys, a.Key) {
		return a
	}
	text := a.Value.String()
	named := nameText(d, text)
	if named == text {
		return a
	}
	return slog.String(a.Key, named)
}

func nameText(d Directory, text string) string {
	text = nodeIDPattern.ReplaceAllStringFunc(text, func(id string) string { return cmp.Or(d.NodeName(id), id) })
	return queueIDPattern.ReplaceAllStringFunc(text, func(match string) string {
		id, err := strconv.ParseUint(strings.TrimPrefix(match, "queue "), 10, 64)
		name := d.QueueName(id)
		if err != nil || name == "" {
			return match
		}
		return match + " (" + name + ")" // the number stays, because it could be a name itself
	})
}
