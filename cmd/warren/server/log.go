package server

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"

	"warren/internal/safetext"
	"warren/node/logging"
	"warren/node/settings"
)

// logOutputSet holds the destinations of a node's log and audit trail.
type logOutputSet struct {
	stdout, stderr io.Writer
	level          slog.LevelVar
	handler        *logging.Handler
	pipes          logPipes

	logConsole, logFile, audit output
}

func newLogOutputSet(stdout, stderr io.Writer) *logOutputSet {
	o := &logOutputSet{}
	o.handler = logging.NewHandler(&o.level)
	o.pipes.log = slog.New(o.handler)
	o.stdout, o.stderr = o.pipes.wrap(stdout), o.pipes.wrap(stderr)
	return o
}

// open applies a configuration. It reopens files even if their paths are unchanged, because log rotation may
// have moved them. If a file cannot be opened, nothing changes.
func (o *logOutputSet) open(cfg *settings.Config) error {
	audit, err := o.openFile("log.audit.file", cfg.AuditFile, logging.Rotation{})
	if err != nil {
		return err
	}
	rotation := cfg.Log.Rotation
	if sameFile(cfg.LogFile, cfg.AuditFile) { // rotation would eventually delete the file that holds the audit trail
		rotation = logging.Rotation{}
	}
	log, err := o.openFile("log.file", cfg.LogFile, rotation)
	if err != nil {
		closeFile(audit)
		return err
	}
	console := o.stderr
	if cfg.Log.Stdout {
		console = o.stdout
	}
	o.audit.setDestinations(audit, console, cfg.AuditConsole)
	o.handler.Configure(cfg.LogLevel, cfg.Log, o.logConsole.setDestinations(nil, console, !cfg.NoConsoleLog), o.logFile.setDestinations(log, nil, false))
	if rotation != cfg.Log.Rotation {
		slog.New(o.handler).Warn("the log file is not rotated because it is also the audit log; set log.audit.file to a different file")
	}
	return nil
}

// sameFile reports whether two paths lead to one file that exists.
func sameFile(a, b string) bool {
	first, errFirst := os.Stat(a)
	second, errSecond := os.Stat(b)
	return errFirst == nil && errSecond == nil && os.SameFile(first, second)
}

// openFile opens a file for appending. It returns nil if path is empty.
func (o *logOutputSet) openFile(key, path string, rotation logging.Rotation) (io.Writer, error) {
	if path == "" {
		return nil, nil
	}
	f, err := o.pipes.open(path)
	if f == nil && err == nil {
		f, err = logging.Open(path, rotation)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return f, nil
}

// closeFile closes a result of openFile, unless that is nil or a pipe.
func closeFile(w io.Writer) {
	file, isFile := w.(*logging.File)
	if isFile {
		_ = file.Close() // writes are unbuffered
	}
}

// output writes lines to the console, a file, both or neither.
type output struct {
	mu      sync.Mutex // guards console and file
	console io.Writer  // nil if console output is off
	file    io.Writer  // nil if there is none
}

// setDestinations replaces the destinations. It returns o, or nil if there are none.
func (o *output) setDestinations(file, console io.Writer, consoleEnabled bool) io.Writer {
	if !consoleEnabled {
		console = nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	closeFile(o.file)
	if o.console, o.file = console, file; console == nil && file == nil {
		return nil
	}
	return o
}

// Write writes lines to each destination, even if another one fails, such as a file on a full disk. It
// redacts passwords in URLs and escapes terminal control characters.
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
