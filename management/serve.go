package management

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"warren/management/api"
	"warren/management/limit"
)

// Default limits of every HTTP port. The port's options can override some of them.
const (
	connectionsMax  = 1024
	headerBytesMax  = 32 << 10 // a session may hold a token
	headerTimeout   = 5 * time.Second
	readTimeout     = 60 * time.Second
	writeTimeout    = 30 * time.Second
	idleTimeout     = 60 * time.Second
	shutdownTimeout = 2 * time.Second
)

// Port is a listener that may use TLS. Secure applies the port's TLS configuration to ln, which yields all or
// some of the port's connections.
type Port interface {
	net.Listener
	Secure(ln net.Listener) net.Listener
	HTTPOptions() api.HTTPPort
}

// serve runs the HTTP server of a port until ctx ends.
func serve(ctx context.Context, ln Port, h http.Handler, responseTimeout time.Duration, log *slog.Logger) error {
	o := ln.HTTPOptions()
	listener := limit.NewListener(ln, limit.Options{Connections: cmp.Or(o.ConnectionsMax, connectionsMax), Requests: o.RequestsMax, Pause: o.Pause()})
	requestReadTimeout := max(readTimeout, o.Pause())
	srv := &http.Server{
		Handler:           listener.Handler(withCompression(withMountPaths(h, &o), !o.NoCompression)),
		ConnContext:       listener.ConnContext,
		ReadHeaderTimeout: cmp.Or(o.RequestTimeout, headerTimeout),
		ReadTimeout:       requestReadTimeout,
		WriteTimeout:      responseTimeout + requestReadTimeout, // the write timeout includes the time for reading the body
		IdleTimeout:       cmp.Or(o.RequestTimeout, idleTimeout),
		MaxHeaderBytes:    headerBytesMax,
		ErrorLog:          newErrorLog(log),
	}
	stopped := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(stopped)
		shutdownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
		defer cancel()
		if srv.Shutdown(shutdownCtx) != nil {
			srv.Close() // the grace period is over
		}
	})
	err := srv.Serve(ln.Secure(listener))
	if !stop() {
		<-stopped
	}
	if err != nil && !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve http on %s: %w", ln.Addr(), err)
	}
	return nil
}

// headerEditor calls edit once, just before the headers of a response are sent.
type headerEditor struct {
	http.ResponseWriter
	edit func(code int) // nil once it has been called
}

// WriteHeader sends the status and the headers.
func (w *headerEditor) WriteHeader(code int) {
	if edit := w.edit; edit != nil {
		w.edit = nil
		edit(code)
	}
	w.ResponseWriter.WriteHeader(code)
}

// Write sends a part of the body, after the status 200 if none was sent.
func (w *headerEditor) Write(b []byte) (int, error) {
	if w.edit != nil {
		w.WriteHeader(http.StatusOK)
	}
	return w.ResponseWriter.Write(b)
}

// Unwrap is for http.ResponseController.
func (w *headerEditor) Unwrap() http.ResponseWriter { return w.ResponseWriter }
