package logging

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
)

// Handler writes records to a console and a file. It is safe for concurrent use.
type Handler struct {
	shared   *sharedState
	category string
	// derive adds the attributes and groups of this logger to a formatter. It is called for each record
	// instead of once, which keeps an idle connection's logger small and lets a reload change the format.
	derive func(slog.Handler) slog.Handler
}

type sharedState struct {
	level   *slog.LevelVar
	repeats repeatCounter
	config  atomic.Pointer[outputConfig]
}

// outputConfig is one immutable configuration of a Handler's outputs and levels.
type outputConfig struct {
	level      slog.Level // of the console, as configured
	categories map[string]slog.Level
	outputs    []output
}

type output struct {
	level  slog.Level
	format slog.Handler
}

// NewHandler returns a Handler that writes nothing until Configure is called. If level differs from the
// configured console level, an operator has overridden it, and it applies to all outputs and categories.
func NewHandler(level *slog.LevelVar) *Handler {
	h := &Handler{shared: &sharedState{level: level}, derive: func(f slog.Handler) slog.Handler { return f }}
	h.shared.config.Store(&outputConfig{})
	return h
}

// Configure changes the outputs of h and of the handlers derived from it. A nil writer disables that output.
func (h *Handler) Configure(level slog.Level, o Options, console, file io.Writer) {
	r := &outputConfig{level: level, categories: o.Categories}
	if console != nil {
		r.outputs = append(r.outputs, output{level, newFormatter(console, o.ConsoleJSON)})
	}
	if file != nil {
		fileLevel := level
		if o.FileLevel != nil {
			fileLevel = *o.FileLevel
		}
		r.outputs = append(r.outputs, output{fileLevel, newFormatter(file, o.FileJSON)})
	}
	h.shared.config.Store(r)
}

func newFormatter(w io.Writer, json bool) slog.Handler {
	if !json {
		return slog.NewTextHandler(w, nil)
	}
	return slog.NewJSONHandler(w, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Value.Kind() == slog.KindDuration {
			return slog.String(a.Key, a.Value.String())
		}
		if level, ok := a.Value.Any().(slog.Level); ok { // log collectors expect RabbitMQ's level names
			return slog.String(a.Key, strings.Replace(strings.ToLower(level.String()), "warn", "warning", 1))
		}
		return a
	}})
}

// Enabled implements slog.Handler.
func (h *Handler) Enabled(_ context.Context, level slog.Level) bool {
	r := h.shared.config.Load()
	if override := h.shared.level.Level(); override != r.level {
		return level >= override
	}
	for _, o := range r.outputs {
		if level >= o.level {
			return true
		}
	}
	return false
}

// Handle implements slog.Handler.
func (h *Handler) Handle(_ context.Context, record slog.Record) error {
	if !h.shared.repeats.admit(h, record) {
		return nil
	}
	return h.write(record)
}

// write passes a record to its outputs. A failing output does not affect the others.
func (h *Handler) write(record slog.Record) (err error) {
	r := h.shared.config.Load()
	overridden := h.shared.level.Level() != r.level
	category := h.category
	record.Attrs(func(a slog.Attr) bool { category = categoryWith(category, a.Key); return true })
	minLevel, filtered := r.categories[category]
	if !filtered {
		minLevel, filtered = r.categories[Default]
	}
	for _, o := range r.outputs {
		if overridden || record.Level >= o.level && (!filtered || record.Level >= minLevel) {
			err = errors.Join(err, h.derive(o.format).Handle(context.Background(), record))
		}
	}
	return err
}

// categoryWith returns a record's category after taking the attribute key into account.
func categoryWith(category, key string) string {
	switch {
	case key == "chan":
		return Channel
	case key == "conn" && category != Channel:
		return Connection
	case key == "queue" && category == "":
		return Queue
	}
	return category
}

// WithAttrs implements slog.Handler.
func (h *Handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	next := &Handler{h.shared, h.category, func(f slog.Handler) slog.Handler { return h.derive(f).WithAttrs(attrs) }}
	for _, a := range attrs {
		next.category = categoryWith(next.category, a.Key)
	}
	return next
}

// WithGroup implements slog.Handler.
func (h *Handler) WithGroup(name string) slog.Handler {
	return &Handler{h.shared, h.category, func(f slog.Handler) slog.Handler { return h.derive(f).WithGroup(name) }}
}
