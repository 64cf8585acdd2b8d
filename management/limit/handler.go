package limit

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"time"
)

// connKey is the context key for a request's connection.
type connKey struct{}

// ConnContext is for the field http.Server.ConnContext.
func (l *Listener) ConnContext(ctx context.Context, c net.Conn) context.Context {
	if tlsConn, ok := c.(*tls.Conn); ok {
		c = tlsConn.NetConn()
	}
	return context.WithValue(ctx, connKey{}, c)
}

// Protect keeps the connection of r from being evicted by new connections, until its next request begins.
// Call it once the client has logged in. Without it, any client could abort a long transfer by opening many
// connections.
func Protect(r *http.Request) {
	if c, ok := r.Context().Value(connKey{}).(*conn); ok {
		c.listener.mu.Lock()
		defer c.listener.mu.Unlock()
		c.protected = true
	}
}

// Handler wraps h, and tracks whether the server is working or waiting for the client.
func (l *Listener) Handler(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := r.Context().Value(connKey{}).(*conn)
		c.setServing(true)
		defer c.setServing(false)
		if c.requests++; c.requests == l.options.Requests {
			w.Header().Set("Connection", "close")
		}
		r = r.WithContext(r.Context()) // copy: the server checks the type of the original request's body
		r.Body = trackedBody{r.Body, c}
		h.ServeHTTP(trackedResponse{w, c}, r)
	})
}

type trackedBody struct {
	io.ReadCloser
	conn *conn
}

// Read waits for the next part of the body, and closes the connection after too long a pause.
func (b trackedBody) Read(p []byte) (int, error) {
	if pause := b.conn.listener.options.Pause; pause > 0 {
		defer time.AfterFunc(pause, b.conn.abort).Stop()
	}
	return b.conn.trackWait(b.ReadCloser.Read, p)
}

type trackedResponse struct {
	http.ResponseWriter
	conn *conn
}

// Write blocks until the client accepts a part of the response.
func (r trackedResponse) Write(p []byte) (int, error) {
	return r.conn.trackWait(r.ResponseWriter.Write, p)
}

// Unwrap is for http.ResponseController.
func (r trackedResponse) Unwrap() http.ResponseWriter { return r.ResponseWriter }
