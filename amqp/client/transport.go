package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"
)

// closeTimeout is how long Close waits for the server.
const closeTimeout = time.Second

// transport is the part of a connection that is the same for both versions of AMQP.
type transport struct {
	nc        net.Conn
	heartbeat time.Duration // how often the server must send something; 0 for never
	out       *writer
	flow      *flowControl
	lifetime  lifetime
}

// lifetime is a context that is cancelled once, with the first error as its cause.
type lifetime struct {
	ctx context.Context
	end context.CancelCauseFunc
}

func newLifetime(parent context.Context) lifetime {
	ctx, end := context.WithCancelCause(parent)
	return lifetime{ctx, end}
}

func newTransport(nc net.Conn, memory Memory) *transport {
	t := &transport{nc: nc, out: newWriter(memory.Account), lifetime: newLifetime(context.Background())}
	t.flow = newFlowControl(memory, t.lifetime.end)
	context.AfterFunc(t.lifetime.ctx, func() { nc.Close() })
	return t
}

// AfterEnd calls f in its own goroutine when the connection has ended.
func (t *transport) AfterEnd(f func()) { context.AfterFunc(t.lifetime.ctx, f) }

// runHandshake calls handshake. It ends the connection if that fails, or if ctx ends first.
func (t *transport) runHandshake(ctx context.Context, handshake func() error) error {
	stop := context.AfterFunc(ctx, func() { t.lifetime.end(context.Cause(ctx)) })
	err := handshake()
	if !stop() {
		err = fmt.Errorf("the AMQP handshake did not finish: %w", context.Cause(ctx))
	}
	if err != nil {
		t.lifetime.end(err)
	}
	return err
}

// closeWith releases all leases, sends the last frame, and waits at most closeTimeout for the connection to end.
func (t *transport) closeWith(lastFrame []byte) {
	t.flow.close()
	t.out.finish(lastFrame)
	timeout := time.NewTimer(closeTimeout)
	defer timeout.Stop()
	select {
	case <-t.lifetime.ctx.Done():
	case <-timeout.C:
		t.lifetime.end(ErrClosed)
	}
}

// timedReader fails when the server has been silent for two heartbeat intervals.
type timedReader struct{ *transport }

func (r timedReader) Read(p []byte) (int, error) {
	if r.heartbeat > 0 {
		_ = r.nc.SetReadDeadline(time.Now().Add(2 * r.heartbeat)) // Read reports the failure
	}
	return r.nc.Read(p[:min(len(p), transferBytes(r.flow.Account))])
}

func readError(err error) error {
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errors.New("the server missed its heartbeats")
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("the server closed the connection")
	}
	return fmt.Errorf("the connection was lost: %v", err) // not %w: an *mq.Error would be mistaken for one from the server
}
