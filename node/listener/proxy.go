package listener

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/pires/go-proxyproto"
)

// proxyListener is a port whose clients come through a proxy. It begins each connection with a
// header that names the client (HAProxy's PROXY protocol, version 1 or 2).
type proxyListener struct{ net.Listener }

// Accept does not wait for the header: that is up to who reads from the connection, or asks for
// its addresses, and to the deadline that it has set before.
func (l proxyListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &proxyConn{Conn: nc}, nil
}

// proxyConn is a connection whose addresses are the client's, as the header has them.
type proxyConn struct {
	net.Conn // the proxy's
	once     sync.Once
	header   *proxyproto.Header
	err      error
	buffered *bufio.Reader // what came with the header; nil once it has been read
}

// headerBytes is enough for the first version, which has to come at once. The second is read in
// pieces.
const headerBytes = 256

func (c *proxyConn) readHeader() {
	c.once.Do(func() {
		c.buffered = bufio.NewReaderSize(c.Conn, headerBytes)
		if _, c.err = c.buffered.Peek(1); c.err != nil { // a client that is gone again, for one
			return
		}
		h, err := proxyproto.Read(c.buffered)
		switch {
		case errors.Is(err, proxyproto.ErrNoProxyProtocol):
			c.err = errors.New("the client sent no PROXY header, but this port requires one (proxy_protocol)")
		case err != nil:
			c.err = fmt.Errorf("PROXY header: %w", err)
		case h.Command.IsLocal(): // the proxy itself, to see whether the port is there
		default:
			if c.err = checkClientAddr(h.SourceAddr, c.Conn.RemoteAddr()); c.err == nil {
				c.header = h
			}
		}
	})
}

// checkClientAddr refuses clients that would pass for local ones and come from another machine.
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

// Read returns what comes after the header.
func (c *proxyConn) Read(b []byte) (int, error) {
	if c.readHeader(); c.err != nil {
		return 0, c.err
	}
	if c.buffered != nil {
		if c.buffered.Buffered() > 0 {
			return c.buffered.Read(b)
		}
		c.buffered = nil
	}
	return c.Conn.Read(b)
}

// RemoteAddr is the client's address; the proxy's if there is no good header.
func (c *proxyConn) RemoteAddr() net.Addr {
	if c.readHeader(); c.header == nil {
		return c.Conn.RemoteAddr()
	}
	return c.header.SourceAddr
}

// LocalAddr is where the client has connected to.
func (c *proxyConn) LocalAddr() net.Addr {
	if c.readHeader(); c.header == nil {
		return c.Conn.LocalAddr()
	}
	return c.header.DestinationAddr
}

// NetConn is the connection below, as that of a tls.Conn.
func (c *proxyConn) NetConn() net.Conn { return c.Conn }

// CloseWrite lets the peer read the last bytes.
func (c *proxyConn) CloseWrite() error {
	if t, ok := c.Conn.(*net.TCPConn); ok {
		return t.CloseWrite()
	}
	return nil
}
