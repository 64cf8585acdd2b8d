package management

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/netutil"

	"warren/management/api"
	"warren/management/budget"
	"warren/management/command"
	"warren/management/page"
	"warren/management/resource"
	"warren/mq"
)

// Limits of the HTTP server. Nobody on the other end may make it wait longer
// or hold more than this.
const (
	connectionsMax    = 256
	headerBytesMax    = 32 << 10 // a session may hold a token
	headerTimeout     = 5 * time.Second
	readTimeout       = 15 * time.Second
	writeTimeout      = 30 * time.Second
	idleTimeout       = 60 * time.Second
	shutdownTimeout   = 2 * time.Second
	statusTimeout     = 5 * time.Second
	statusRequestsMax = 4 // at once; more are answered with 503
)

// Server serves a node's HTTP side.
type Server struct {
	source  Source
	handler http.Handler
	status  chan struct{} // a place for each status request at work
	control chan struct{} // a place for each command at work
	backups chan struct{} // a place for each backup at work
	bodies  budget.Budget // of the API and of commands together
	log     *slog.Logger
}

// NewServer returns a Server of what source says. version is Warren's.
func NewServer(source Source, version string, log *slog.Logger) *Server {
	source = restricted{source}
	s := &Server{source: source, log: log, status: make(chan struct{}, statusRequestsMax), control: make(chan struct{}, controlRequestsMax), backups: make(chan struct{}, backupsMax)}
	mux := http.NewServeMux()
	ui := page.NewHandler()
	mux.HandleFunc("GET /{$}", root(ui))
	mux.Handle("GET "+page.Prefix, ui)
	serveHealth(mux, source)
	mux.HandleFunc("GET /api/warren/status", s.serveStatus)
	mux.HandleFunc("POST "+api.ControlPath, s.forControl(s.serveControl))
	mux.HandleFunc("POST "+api.BackupPath, s.forBackups(s.serveBackup))
	mux.HandleFunc("POST "+api.RestorePath, s.forBackups(s.serveRestore))
	mux.HandleFunc("POST "+sessionPath, s.serveLogin)
	mux.HandleFunc("DELETE "+sessionPath, s.serveLogout)
	mux.HandleFunc("GET "+sessionPath, s.serveWays)
	mux.HandleFunc("GET "+signInPath, s.serveSignIn)
	mux.HandleFunc("GET "+signedInPath, s.serveSignedIn)
	resources := resource.NewHandler(source, s.forAPI, &s.bodies, log)
	mux.Handle("/api/", resources)
	serveMetrics(mux, s.forMetrics(true), source, version)
	// A browser sends the password that it knows, and the session, with requests that a page
	// of others makes. That of another port of this host counts as one.
	s.handler = s.withHeaders(http.NewCrossOriginProtection().Handler(withEmptyNames(mux, resources)))
	return s
}

// withEmptyNames lets paths through that name the default exchange by nothing between two
// slashes, as RabbitMQ's tools do: an http.ServeMux would take one slash away.
func withEmptyNames(mux, resources http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/api/") && strings.Contains(r.URL.EscapedPath(), "//") {
			resources.ServeHTTP(w, r)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// Port is a listener that may be for TLS, which is then spoken on what comes from ln: all
// of its own connections, or fewer.
type Port interface {
	net.Listener
	Secure(ln net.Listener) net.Listener
}

// Run serves a port until ctx ends, and closes it.
func (s *Server) Run(ctx context.Context, ln Port) error {
	return serve(ctx, ln, s.handler, writeTimeout, s.log)
}

// serve runs an HTTP server with this room's limits until ctx ends.
func serve(ctx context.Context, ln Port, h http.Handler, write time.Duration, log *slog.Logger) error {
	srv := &http.Server{
		Handler:           h,
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      write,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    headerBytesMax,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
	stopped := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(stopped)
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
		defer cancel()
		if srv.Shutdown(grace) != nil {
			srv.Close() // who is still reading has had its time
		}
	})
	err := srv.Serve(ln.Secure(netutil.LimitListener(ln, connectionsMax)))
	if !stop() {
		<-stopped
	}
	if err != nil && !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve http on %s: %w", ln.Addr(), err)
	}
	return nil
}

// root is the page for browsers. Others hear what is here.
func root(ui http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.Header.Get("Accept"), "text/html") {
			ui.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("Vary", "Accept, Accept-Encoding")
		fmt.Fprint(w, `This is the HTTP side of a Warren node. Browsers get a page here.

/healthz           whether its process is alive
/readyz            whether it serves clients
/metrics           figures for Prometheus, under RabbitMQ's names
/api/...           RabbitMQ's API

Operators use "warren ctl", which has rabbitmqctl's commands.
`)
	}
}

// serveStatus answers with the cluster's status. It names queues and nodes without a login, so
// it is for this machine only, and not for the clients of a proxy on it.
func (s *Server) serveStatus(w http.ResponseWriter, r *http.Request) {
	if !from(r).Loopback || isForwarded(r) {
		writeHealth(w, http.StatusForbidden, "failed", "the status is served to this machine only")
		return
	}
	maxQueues := command.QueuesShown
	if q := r.URL.Query().Get("queues"); q != "" {
		n, err := strconv.Atoi(q)
		if err != nil || n < 0 || n > command.QueuesShownMax {
			writeHealth(w, http.StatusBadRequest, "failed", fmt.Sprintf("queues must be 0 to %d", command.QueuesShownMax))
			return
		}
		maxQueues = n
	}
	select {
	case s.status <- struct{}{}:
		defer func() { <-s.status }()
	default:
		writeHealth(w, http.StatusServiceUnavailable, "failed", "too many status requests at once")
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), statusTimeout)
	defer cancel()
	st, err := s.source.Status(ctx, maxQueues)
	if err != nil {
		s.log.Warn("status request failed", "err", err)
		writeHealth(w, http.StatusServiceUnavailable, "failed", err.Error())
		return
	}
	writeJSON(w, http.StatusOK, st)
}

// from says where a client is.
func from(r *http.Request) (c mq.Credentials) {
	c.Address, _, _ = net.SplitHostPort(r.RemoteAddr)
	c.Loopback = net.ParseIP(c.Address).IsLoopback() && !isPublic(r)
	return c
}

// credentials are a name and a password, and where they come from.
func credentials(r *http.Request, user, password string) mq.Credentials {
	c := from(r)
	c.Mechanism, c.User, c.Password = "PLAIN", user, password
	return c
}

func writeJSON(w http.ResponseWriter, code int, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
	w.Write(append(b, '\n')) // an error here is a client that left
}
