package frontend

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"warren/internal/handshake"
	"warren/mq"
)

// Transport is a layer of a connection that carries the protocol's bytes, such as WebSocket.
// Every layer above TCP also has the method NetConn of tls.Conn, which returns the layer below.
type Transport interface {
	// TransportName precedes the protocol's name in lists, as in "Web STOMP 1.2".
	TransportName() string
	// Handshake runs on the connection's goroutine, after the limits and TLS. ctx and the socket's
	// deadlines end at the handshake timeout. Afterwards, Read may return no bytes for a frame without data.
	Handshake(ctx context.Context) error
}

// HasTransport reports whether the connection has a Transport layer, which sends each write as one message.
func (c *Conn) HasTransport() bool {
	_, found := findLayer[Transport](c.nc)
	return found
}

// CredentialSource is a layer whose handshake can carry a login, such as HTTP's.
type CredentialSource interface {
	Credentials() (user, password string, ok bool)
}

// TransportCredentials returns the unverified credentials of a CredentialSource, for Login.
func (c *Conn) TransportCredentials() (user, password string, ok bool) {
	if source, found := findLayer[CredentialSource](c.nc); found {
		return source.Credentials()
	}
	return "", "", false
}

// Internal is a connection that this process makes to itself, for the local end of a link. AcceptLimits do
// not apply to it.
type Internal interface {
	// User returns the user that the connection is logged in as, or nil if it must log in with credentials.
	User() *mq.User
	// IsLoopback reports whether the connection may log in as one of the loopback users.
	IsLoopback() bool
}

// IsPreauthenticated reports whether Login succeeds whatever the credentials are.
func (c *Conn) IsPreauthenticated() bool {
	internal, ok := c.nc.(Internal)
	return ok && internal.User() != nil
}

// layeredConn is a connection on top of another one.
type layeredConn interface{ NetConn() net.Conn }

// findLayer returns the outermost layer of a connection that is a T.
func findLayer[T any](nc net.Conn) (T, bool) {
	for {
		layer, found := nc.(T)
		upper, ok := nc.(layeredConn)
		if found || !ok {
			return layer, found
		}
		nc = upper.NetConn()
	}
}

// rawSocket returns the lowest layer of a connection.
func rawSocket(nc net.Conn) net.Conn {
	for upper, ok := nc.(layeredConn); ok; upper, ok = nc.(layeredConn) {
		nc = upper.NetConn()
	}
	return nc
}

// awaitPeerAddress returns the client's address. Behind a proxy, it reads the PROXY header until the deadline.
func awaitPeerAddress(ctx context.Context, nc net.Conn, deadline time.Time) net.Addr {
	defer context.AfterFunc(ctx, func() { nc.Close() })()
	_ = nc.SetReadDeadline(deadline) // a read reports the failure
	return nc.RemoteAddr()
}

// handshakeTransport runs the handshakes of the layers below the protocol.
func (c *Conn) handshakeTransport() error {
	ctx, cancel := context.WithDeadline(c.ctx, c.in.deadline)
	defer cancel()
	err := c.handshakeTLS(ctx)
	if t, ok := findLayer[Transport](c.nc); ok && err == nil {
		err = t.Handshake(ctx)
	}
	if err != nil && !c.isHealthCheck(err) {
		c.server.counters.connectionErrors.Add(1)
	}
	return err
}

// handshakeTLS performs the TLS handshake, if the connection has a TLS layer. It returns a specific error for
// a client that does not use TLS, which usually chose the wrong port.
func (c *Conn) handshakeTLS(ctx context.Context) error {
	t, ok := findLayer[*tls.Conn](c.nc)
	if !ok {
		return nil
	}
	err := t.HandshakeContext(ctx)
	state := t.ConnectionState()
	if err == nil {
		c.info.TLS = &state
		return nil
	}
	recordErr, isPlaintext := errors.AsType[tls.RecordHeaderError](err)
	rejection := handshake.ExplainRejection(err.Error())
	sentCertificate := state.CipherSuite != 0
	switch name := strings.ToUpper(c.protocol); {
	case rejection != "":
		err = errors.New(rejection)
	case sentCertificate && errors.Is(err, io.EOF): // some libraries send no alert
		err = errors.New("the client disconnected, and may have rejected this node's certificate: " + handshake.CertificateAdvice)
	case sentCertificate && isTimeout(err):
		err = errors.New("the client began the handshake, but did not finish it in time")
	case handshake.IsSSLProbe(err):
		err = handshake.ErrProbe
	case isPlaintext && strings.HasPrefix(string(recordErr.RecordHeader[:]), name):
		err = fmt.Errorf("the client uses %s without TLS, but this port requires TLS", name)
	case isPlaintext:
		err = errors.New("the client does not use TLS, but this port requires TLS")
	}
	return fmt.Errorf("TLS: %w", err)
}
