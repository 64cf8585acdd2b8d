package websocket

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/gobwas/ws"
)

// requestBytesMax bounds the HTTP request, which is read before the client has logged in.
const requestBytesMax = 32 << 10

var (
	errRequestTooLong = fmt.Errorf("the HTTP request is longer than %d bytes", requestBytesMax)
	errNoHandshake    = errors.New("the WebSocket handshake has not completed")
)

// Handshake reads the client's HTTP request and upgrades the connection, or responds with an HTTP
// error. Call it once, with a deadline set, before Read and Write.
func (c *Conn) Handshake(context.Context) error {
	in, request := bufio.NewReaderSize(c.Conn, readBufferBytes), upgradeRequest{options: &c.listener.options}
	upgrader := ws.Upgrader{OnRequest: request.checkPath, OnHeader: request.checkHeader, ProtocolCustom: request.selectSubprotocol, OnBeforeUpgrade: c.listener.checkLimit}
	_, err := upgrader.Upgrade(struct {
		io.Reader
		io.Writer
	}{&lineReader{in: in, remainingBytes: requestBytesMax}, c.Conn})
	if err != nil {
		return fmt.Errorf("WebSocket: %w", err)
	}
	c.in, c.authorization = in, request.authorization
	c.upgraded.Store(true)
	return nil
}

// Credentials returns the Basic credentials of the HTTP request, if Options.HTTPAuth is set.
func (c *Conn) Credentials() (user, password string, ok bool) {
	return (&http.Request{Header: http.Header{"Authorization": {c.authorization}}}).BasicAuth()
}

func (l *listener) checkLimit() (ws.HandshakeHeader, error) {
	if limit := l.options.ConnectionMax; limit > 0 && l.openConns.Load() > int64(limit) {
		return nil, rejectionError(http.StatusServiceUnavailable, fmt.Sprintf("this port has reached its limit of %d connections (max_connections)", limit))
	}
	return nil, nil
}

// upgradeRequest checks the parts of one HTTP request as they are parsed.
type upgradeRequest struct {
	options       *Options
	authorization string
}

func (r *upgradeRequest) checkPath(uri []byte) error {
	path, _, _ := strings.Cut(string(uri), "?")
	want := cmp.Or(r.options.Path, DefaultPath)
	if strings.TrimSuffix(path, "/") != strings.TrimSuffix(want, "/") {
		return rejectionError(http.StatusNotFound, "unknown path: this port serves WebSocket connections at "+want)
	}
	return nil
}

func (r *upgradeRequest) checkHeader(key, value []byte) error {
	switch allowed := r.options.AllowOrigins; {
	case bytes.EqualFold(key, []byte("Origin")) && len(allowed) > 0:
		if !slices.ContainsFunc(allowed, func(origin string) bool { return strings.EqualFold(origin, string(value)) }) {
			return rejectionError(http.StatusForbidden, fmt.Sprintf("the origin %.100q is not in allow_origins", value))
		}
	case bytes.EqualFold(key, []byte("Authorization")) && r.options.HTTPAuth:
		r.authorization = string(value)
	}
	return nil
}

// selectSubprotocol returns the most preferred subprotocol that the client offers. If there is
// none, the response names none, and the client decides whether to continue.
func (r *upgradeRequest) selectSubprotocol(header []byte) (name string, wellFormed bool) {
	offered := strings.FieldsFunc(string(header), func(c rune) bool { return c == ',' || c == ' ' || c == '\t' })
	for _, name := range r.options.Subprotocols {
		if slices.Contains(offered, name) {
			return name, true
		}
	}
	return "", true
}

func rejectionError(status int, reason string) error {
	return ws.RejectConnectionError(ws.RejectionStatus(status), ws.RejectionReason(reason))
}

// lineReader returns at most one line per Read. The upgrader discards its own buffer, so it must
// not receive frames that arrived together with the request.
type lineReader struct {
	in             *bufio.Reader
	remainingBytes int
}

// Read implements io.Reader.
func (r *lineReader) Read(b []byte) (int, error) {
	if r.remainingBytes == 0 {
		return 0, errRequestTooLong
	}
	if _, err := r.in.Peek(1); err != nil {
		return 0, err
	}
	line, _ := r.in.Peek(min(r.in.Buffered(), r.remainingBytes, len(b))) // cannot fail: the bytes are buffered
	if end := bytes.IndexByte(line, '\n'); end >= 0 {
		line = line[:end+1]
	}
	r.remainingBytes -= len(line)
	return r.in.Read(b[:len(line)])
}
