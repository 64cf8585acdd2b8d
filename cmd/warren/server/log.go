package server

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"warren/internal/safetext"
	"warren/node"
)

// outputs are where a node's log and its audit trail go.
type outputs struct {
	console    io.Writer
	log, audit output
}

func newOutputs(console io.Writer) *outputs {
	return &outputs{console: console}
}

// open goes by a configuration from now on. Files are opened again even if they are the same:
// who rotates logs has moved them away. If one cannot be opened, nothing changes.
func (o *outputs) open(cfg *node.Config) error {
	log, err := openFile("log.file", cfg.LogFile)
	if err != nil {
		return err
	}
	audit, err := openFile("log.audit.file", cfg.AuditFile)
	if err != nil {
		if log != nil {
			_ = log.Close() // nothing was written
		}
		return err
	}
	o.log.change(log, o.console, !cfg.NoConsoleLog)
	o.audit.change(audit, o.console, cfg.AuditConsole)
	return nil
}

// openFile opens a file to write on at its end; nil if the configuration names none.
func openFile(key, path string) (*os.File, error) {
	if path == "" {
		return nil, nil
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return f, nil
}

// output takes lines for the console, a file, both or neither.
type output struct {
	mu      sync.Mutex // guards what follows
	console io.Writer  // nil if nothing is shown
	file    *os.File   // nil if there is none
}

func (o *output) change(file *os.File, console io.Writer, shown bool) {
	if !shown {
		console = nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.file != nil {
		_ = o.file.Close() // each line was written at once
	}
	o.console, o.file = console, file
}

// Write writes lines. One place that takes none, such as a file on a full disk, keeps them from
// no other. No line has the password of a URL, or a character that a terminal acts on.
func (o *output) Write(lines []byte) (int, error) {
	b := []byte(safetext.Message(string(lines)))
	o.mu.Lock()
	defer o.mu.Unlock()
	var errFile, errConsole error
	if o.file != nil {
		_, errFile = o.file.Write(b)
	}
	if o.console != nil {
		_, errConsole = o.console.Write(b)
	}
	return len(lines), errors.Join(errFile, errConsole)
}
