// Package spool keeps clients that do not read from holding a node's memory.
//
// Output that waits for a socket is charged to one memory account. While that account is under pressure, a
// write that blocks is interrupted, and the connection's output goes to a file instead. The protocol then
// drops its messages from memory as if they were written, but returns their link credit only when the
// socket has taken the spooled bytes. Credit therefore bounds the size of the file, and spooling is invisible
// to the client.
//
// The spool is the lowest layer of a connection, so the bytes of a TLS connection are stored encrypted. The
// same file stores open transactions and incomplete messages that do not fit into memory. The package is
// independent of protocols.
package spool

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"warren/internal/blockfile"
	"warren/internal/budget"
	"warren/internal/buffer"
	"warren/internal/socket"
)

// checkInterval is how long memory may be under pressure before blocked writes are interrupted. The delay
// lets a client that is reading receive its messages without spooling.
const checkInterval = 5 * time.Millisecond

// Spool holds a node's spool file and the connections that may use it. It is safe for concurrent use. With a
// nil *Spool, output stays in memory and is not counted.
type Spool struct {
	account     *budget.Account
	file        blockFile
	buffers     buffer.Pool
	bufferBytes atomic.Int64 // bytes of the file that are input

	mu    sync.Mutex
	conns map[*Conn]struct{}
}

// New returns a Spool that creates its file at path when it needs one.
func New(path string, account *budget.Account, log *slog.Logger) *Spool {
	return &Spool{account: account, file: blockFile{File: blockfile.New(path, blockBytes), log: log}, conns: map[*Conn]struct{}{}}
}

// Bytes returns how much output is on disk.
func (s *Spool) Bytes() int64 { return s.file.storedBytes.Load() - s.bufferBytes.Load() }

// Writes returns how often data has gone to disk for lack of memory.
func (s *Spool) Writes() uint64 { return s.file.writes.Load() }

// Run interrupts blocked writes and notifies Waiters while memory is under pressure, until ctx ends. It first deletes
// the file of an earlier process.
func (s *Spool) Run(ctx context.Context) {
	s.file.RemoveIfUnused()
	for {
		select {
		case <-s.account.Pressure():
		case <-ctx.Done():
			return
		}
		for s.account.UnderPressure() && ctx.Err() == nil {
			time.Sleep(checkInterval)
			s.relievePressure()
		}
	}
}

func (s *Spool) relievePressure() {
	if !s.account.UnderPressure() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	for c := range s.conns {
		if c.Memory.Bytes() > 0 {
			c.interruptWrite()
			c.notifyWaiters(now)
		}
	}
}

// Wrap returns a connection that can spool its output. It must be closed.
func (s *Spool) Wrap(nc net.Conn) *Conn {
	c := &Conn{Conn: socket.Wrap(nc), inner: nc, spool: s}
	if s != nil {
		c.Memory.Account = s.account
		s.mu.Lock()
		defer s.mu.Unlock()
		s.conns[c] = struct{}{}
	}
	return c
}

func (s *Spool) removeConn(c *Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
}

// Listener wraps each connection that ln accepts.
func (s *Spool) Listener(ln net.Listener) net.Listener { return listener{ln, s} }

type listener struct {
	net.Listener
	spool *Spool
}

func (l listener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.spool.Wrap(nc), nil
}
