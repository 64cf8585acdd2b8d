package listener

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/pires/go-proxyproto"
)

// proxyListener accepts connections from a proxy. Each connection starts with a header that identifies the
// client (HAProxy's PROXY protocol, version 1 or 2).
type proxyListener struct{ net.Listener }

// Accept does not wait for the header. The first call to Read or to an address method reads it, subject to
// the deadline that the caller has set.
func (l proxyListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &proxyConn{Conn: nc}, nil
}

// proxyConn is a connection that reports the addresses from its PROXY header.
type proxyConn struct {
	net.Conn     // the connection from the proxy
	once         sync.Once
	header       *proxyproto.Header
	err          error
	headerReader *bufio.Reader // bytes received with the header; nil once they are consumed
}

// headerBytes is large enough for a version 1 header, which must arrive in one read. A version 2 header is
// read in pieces.
const headerBytes = 256

func (c *proxyConn) readHeader() {
	c.once.Do(func() {
		c.headerReader = bufio.NewReaderSize(c.Conn, headerBytes)
		if _, c.err = c.headerReader.Peek(1); c.err != nil { // for example, the client has already disconnected
			return
		}
		h, err := proxyproto.Read(c.headerReader)
		switch {
		case errors.Is(err, proxyproto.ErrNoProxyProtocol):
			c.err = errors.New("the client sent no PROXY header, but this port requires one (proxy_protocol)")
		case err != nil:
			c.err = fmt.Errorf("PROXY header: %w", err)
		case h.Command.IsLocal(): // the proxy's own health check
		default:
			if c.err = checkClientAddr(h.SourceAddr, c.Conn.RemoteAddr()); c.err == nil {
				c.header = h
			}
		}
	})
}

// checkClientAddr rejects a non-TCP client address, and a loopback client address reported by a remote proxy.
func checkClientAddr(client, proxy net.Addr) error {
	c, ok := client.(*net.TCPAddr)
	if !ok {
		return fmt.Errorf("PROXY header: the client address %v is not a TCP address", client)
	}
	if p, ok := proxy.(*net.TCPAddr); c.IP.IsLoopback() && ok && !p.IP.IsLoopback() {
		return fmt.Errorf("PROXY header: a remote proxy reported a loopback client address (%s)", c)
	}
	return nil
}

// Read reads the data after the header.
func (c *proxyConn) Read(b []byte) (int, error) {
	c.readHeader()
	if c.err != nil {
		return 0, c.err
	}
	if c.headerReader != nil {
		if c.headerReader.Buffered() > 0 {
			return c.headerReader.Read(b)
		}
		c.headerReader = nil
	}
	return c.Conn.Read(b)
}

// RemoteAddr returns the client's address, or the proxy's if there is no valid header.
func (c *proxyConn) RemoteAddr() net.Addr {
	c.readHeader()
	if c.header == nil {
		return c.Conn.RemoteAddr()
	}
	return c.header.SourceAddr
}

// LocalAddr returns the address that the client connected to.
func (c *proxyConn) LocalAddr() net.Addr {
	c.readHeader()
	if c.header == nil {
		return c.Conn.LocalAddr()
	}
	return c.header.DestinationAddr
}

// NetConn returns the underlying connection, like tls.Conn.NetConn.
func (c *proxyConn) NetConn() net.Conn { return c.Conn }

// CloseWrite half-closes the connection, so that the peer can read the remaining bytes.
func (c *proxyConn) CloseWrite() error {
	if t, ok := c.Conn.(*net.TCPConn); ok {
		return t.CloseWrite()
	}
	return nil
}
