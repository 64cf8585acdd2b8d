package frontend

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"

	"warren/internal/handshake"
)

// loggedNameBytesMax limits the names in a connection's log lines, because the client chooses them.
const loggedNameBytesMax = 255

// NameClient records the name that a client gives itself, for the log. It must precede Open.
func (c *Conn) NameClient(name string) { c.clientName = name }

// updateLogger makes Log name all that is known about the client. It does nothing once the session is open, because
// other goroutines then use Log.
func (c *Conn) updateLogger() {
	if c.session != nil {
		return
	}
	attrs := []slog.Attr{slog.Uint64("conn", c.info.ID), slog.String("peer", c.nc.RemoteAddr().String())}
	add := func(key, name string) {
		if name != "" {
			attrs = append(attrs, slog.String(key, strings.ToValidUTF8(name[:min(len(name), loggedNameBytesMax)], "?")))
		}
	}
	add("client", c.clientName)
	add("client_id", c.info.ClientID)
	add("user", c.User())
	add("vhost", c.VHost())
	c.Log = slog.New(c.server.log.Handler().WithAttrs(attrs))
}

// LogHandshakeFailure logs an error of the handshake that cannot be sent to the client.
func (c *Conn) LogHandshakeFailure(err error) {
	c.updateLogger()
	switch {
	case errors.Is(err, ErrInterrupted):
	case c.isHealthCheck(err):
		c.Log.Debug("connection ended before a login", "err", err)
	case handshake.IsHangUp(err):
		c.Log.Info("client disconnected during the handshake", "err", err)
	default:
		c.Log.Warn("handshake failed", "err", err)
	}
}

// isHealthCheck reports whether a handshake ended as the check of a load balancer does: the peer sent nothing wrong,
// and did not try to log in.
func (c *Conn) isHealthCheck(err error) bool {
	if c.User() != "" {
		return false
	}
	stayedSilent := isTimeout(err) && c.in.bytesReceived.Load() == 0
	return stayedSilent || handshake.IsHangUp(err) || errors.Is(err, handshake.ErrProbe)
}

func isTimeout(err error) bool {
	return errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded)
}
