package websocket

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha1"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"

	"warren/internal/handshake"
)

// requestBytesMax bounds the HTTP request, which is read before the client has logged in.
const requestBytesMax = 32 << 10

// The constants of RFC 6455, section 4.2.
const (
	protocolVersion = "13"
	keyBytes        = 16
	keySuffix       = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
)

var errNoHandshake = errors.New("the WebSocket handshake has not completed")

// rejection is the HTTP error for a request that is not upgraded.
type rejection struct {
	status int
	reason string
}

func (r *rejection) Error() string { return r.reason }

func reject(status int, format string, args ...any) error {
	return &rejection{status, fmt.Sprintf(format, args...)}
}

// Handshake reads the client's HTTP request and upgrades the connection, or responds with an HTTP
// error. Call it once, with a deadline set, before Read and Write.
func (c *Conn) Handshake(context.Context) error {
	r, err := c.readRequest()
	if err == nil {
		err = cmp.Or(checkUpgrade(r, &c.listener.options), c.listener.checkLimit())
	}
	if err == nil {
		err = c.upgrade(r)
	} else if refusal, ok := errors.AsType[*rejection](err); ok && refusal.writeTo(c.Conn) == nil {
		c.linger()
	}
	if err != nil && r != nil && isPlainHTTP(r) {
		return fmt.Errorf("WebSocket: %w (%w)", err, handshake.ErrProbe)
	}
	if err != nil {
		return fmt.Errorf("WebSocket: %w", err)
	}
	return nil
}

// isPlainHTTP reports whether a request is not from a WebSocket client. A proxy that drops Upgrade still passes the key.
func isPlainHTTP(r *http.Request) bool {
	return r.Header.Get("Upgrade") == "" && r.Header.Get("Sec-WebSocket-Key") == ""
}

// readRequest reads the request's head. Frames that arrived with it stay in c.in.
func (c *Conn) readRequest() (*http.Request, error) {
	limited := &requestReader{LimitedReader: io.LimitedReader{R: c.Conn, N: requestBytesMax}}
	c.in = bufio.NewReaderSize(limited, readBufferBytes)
	r, err := http.ReadRequest(c.in)
	switch {
	case err == nil:
		limited.N = math.MaxInt64
		return r, nil
	case limited.N == 0 && !limited.sawLineEnd:
		return nil, reject(http.StatusRequestURITooLong, "the URL is longer than %d bytes", requestBytesMax)
	case limited.N == 0:
		return nil, reject(http.StatusRequestHeaderFieldsTooLarge, "the HTTP request is longer than %d bytes", requestBytesMax)
	case limited.err != nil:
		return nil, limited.err
	}
	return nil, reject(http.StatusBadRequest, "the HTTP request is malformed") // err may quote credentials
}

// requestReader limits a request, and records what is needed to explain a failure to parse it.
type requestReader struct {
	io.LimitedReader
	sawLineEnd bool
	err        error // of the last Read
}

// Read implements io.Reader.
func (r *requestReader) Read(b []byte) (n int, _ error) {
	n, r.err = r.LimitedReader.Read(b)
	r.sawLineEnd = r.sawLineEnd || slices.Contains(b[:n], '\n')
	return n, r.err
}

// checkUpgrade checks a request against the listener's options and RFC 6455, section 4.2.1.
func checkUpgrade(r *http.Request, o *Options) error {
	path := cmp.Or(o.Path, DefaultPath)
	isPath := func(p string) bool {
		p = strings.TrimSuffix(p, "/")
		return p == strings.TrimSuffix(path, "/") || p != "" && p == o.OtherPath
	}
	key, keyErr := base64.StdEncoding.DecodeString(r.Header.Get("Sec-WebSocket-Key"))
	switch {
	case r.ProtoMajor != 1 || r.ProtoMinor < 1:
		return reject(http.StatusHTTPVersionNotSupported, "WebSocket needs HTTP/1.1")
	case !isPath(r.URL.Path) && !isPath(r.URL.EscapedPath()):
		return reject(http.StatusNotFound, "unknown path: this port serves WebSocket connections at %s", path)
	case r.Host == "":
		return reject(http.StatusBadRequest, "the request has no Host header")
	case r.Method != http.MethodGet || !containsFold(tokens(r, "Connection"), "upgrade") || !containsFold(tokens(r, "Upgrade"), "websocket"):
		return reject(http.StatusUpgradeRequired, "this port serves only WebSocket connections; a proxy must forward the headers Upgrade and Connection")
	case r.Header.Get("Sec-WebSocket-Version") == "":
		return reject(http.StatusBadRequest, "the request has no Sec-WebSocket-Version header")
	case r.Header.Get("Sec-WebSocket-Version") != protocolVersion:
		return reject(http.StatusUpgradeRequired, "Sec-WebSocket-Version must be %s", protocolVersion)
	case keyErr != nil || len(key) != keyBytes:
		return reject(http.StatusBadRequest, "Sec-WebSocket-Key must be %d bytes in base64", keyBytes)
	}
	for _, origin := range r.Header.Values("Origin") {
		if len(o.AllowOrigins) > 0 && !containsFold(o.AllowOrigins, origin) {
			return reject(http.StatusForbidden, "the origin %.100q is not in allow_origins", origin)
		}
	}
	return nil
}

func (l *listener) checkLimit() error {
	if limit := l.options.ConnectionMax; limit > 0 && l.openConns.Load() > int64(limit) {
		return reject(http.StatusServiceUnavailable, "this port has reached its limit of %d connections (max_connections)", limit)
	}
	return nil
}

// upgrade accepts a request. The response names the most preferred subprotocol that the client offers. If there
// is none, the client decides whether to continue.
func (c *Conn) upgrade(r *http.Request) error {
	o, offered := &c.listener.options, tokens(r, "Sec-WebSocket-Protocol")
	accept := sha1.Sum([]byte(r.Header.Get("Sec-WebSocket-Key") + keySuffix))
	response := "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n" +
		"Sec-WebSocket-Accept: " + base64.StdEncoding.EncodeToString(accept[:]) + "\r\n"
	if i := slices.IndexFunc(o.Subprotocols, func(name string) bool { return slices.Contains(offered, name) }); i >= 0 {
		response += "Sec-WebSocket-Protocol: " + o.Subprotocols[i] + "\r\n"
	}
	if o.HTTPAuth {
		c.authorization = r.Header.Get("Authorization")
	}
	_, err := io.WriteString(c.Conn, response+"\r\n")
	c.upgraded.Store(err == nil)
	return err
}

func (r *rejection) writeTo(w io.Writer) error {
	connection := "Connection: close"
	if r.status == http.StatusUpgradeRequired {
		connection = "Connection: Upgrade, close\r\nUpgrade: websocket\r\nSec-WebSocket-Version: " + protocolVersion
	}
	_, err := fmt.Fprintf(w, "HTTP/1.1 %d %s\r\n%s\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: %d\r\n\r\n%s",
		r.status, http.StatusText(r.status), connection, len(r.reason), r.reason)
	return err
}

// Credentials returns the Basic credentials of the HTTP request, if Options.HTTPAuth is set.
func (c *Conn) Credentials() (user, password string, ok bool) {
	return (&http.Request{Header: http.Header{"Authorization": {c.authorization}}}).BasicAuth()
}

// tokens returns the elements of a header that is a list, and may be repeated.
func tokens(r *http.Request, header string) []string {
	return strings.FieldsFunc(strings.Join(r.Header.Values(header), ","), func(c rune) bool { return c == ',' || c == ' ' || c == '\t' })
}

func containsFold(all []string, s string) bool {
	return slices.ContainsFunc(all, func(element string) bool { return strings.EqualFold(element, s) })
}
