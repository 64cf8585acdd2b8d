package server

import (
	"io"
	"io/fs"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"warren/node/logging"
)

// logFlushTimeout is how long an exit waits for the readers of the log.
const logFlushTimeout = 2 * time.Second

// logPipes keeps the readers of a log from stopping the node. Regular files have no reader and are written
// directly, so that they are complete after a crash. It implements settings.LogPipes.
type logPipes struct {
	log     *slog.Logger
	dropped atomic.Uint64

	mu    sync.Mutex
	pipes []openPipe // they stay open across reloads, because closing one could wait for its reader
}

type openPipe struct {
	*logging.Pipe
	info fs.FileInfo
}

// surviveClosedPipes turns SIGPIPE on standard output and standard error into an error of the write.
func surviveClosedPipes() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }

// wrap returns the Pipe that replaces w, or w if it has no reader.
func (l *logPipes) wrap(w io.Writer) io.Writer {
	file, isFile := w.(*os.File)
	if !isFile {
		return w
	}
	info, err := file.Stat()
	if err != nil || info.Mode().IsRegular() {
		return w
	}
	return l.add(file, info)
}

// open returns the Pipe for a path such as /dev/stdout, or nil if the path has no reader.
func (l *logPipes) open(path string) (io.Writer, error) {
	info, err := os.Stat(path)
	if err != nil || info.Mode().IsRegular() {
		return nil, nil
	}
	for _, p := range l.list() {
		if os.SameFile(p.info, info) {
			return p.Pipe, nil
		}
	}
	file, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	return l.add(file, info), nil
}

func (l *logPipes) add(file *os.File, info fs.FileInfo) *logging.Pipe {
	pipe := logging.NewPipe(file, func() { l.dropped.Add(1) }, func(dropped int) {
		l.log.Warn("log lines were dropped, because their reader was too slow or absent", "output", file.Name(), "lines", dropped)
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pipes = append(l.pipes, openPipe{pipe, info})
	return pipe
}

func (l *logPipes) list() []openPipe {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.pipes
}

func (l *logPipes) Dropped() uint64 { return l.dropped.Load() }

func (l *logPipes) Flush() {
	deadline := time.Now().Add(logFlushTimeout)
	for _, p := range l.list() {
		p.Flush(deadline)
	}
}
