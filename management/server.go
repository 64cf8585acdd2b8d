package management

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"warren/internal/loglimit"
	"warren/internal/socket"
	"warren/internal/typed"
	"warren/management/amount"
	"warren/management/api"
	"warren/management/backup"
	"warren/management/budget"
	"warren/management/command"
	"warren/management/diagnosis"
	"warren/management/page"
	"warren/management/resource"
	"warren/mq"
)

const (
	statusPath        = "/api/warren/status"
	statusTimeout     = 5 * time.Second
	statusRequestsMax = 4 // concurrent requests; further ones get 503
)

// Server serves a node's management port.
type Server struct {
	source            Source
	handler           http.Handler
	statusSlots       chan struct{}       // semaphore for status requests
	controlSlots      chan struct{}       // semaphore for commands
	localControlSlots chan struct{}       // semaphore for the local CLI, which slow remote operators must not block
	backupWeights     *semaphore.Weighted // of the requests of backups and restores
	feedSlots         chan struct{}       // semaphore for the requests of standbys
	bodyBudget        budget.Budget       // shared by the API and commands
	log               *slog.Logger
	// proxyWarningOnce ensures that the login of a loopback user through a proxy is logged only once.
	proxyWarningOnce sync.Once
	restoreFailures  loglimit.Limiter // a restore that waits repeats its requests
}

// NewDoctor returns a Doctor for the node.
func (source *Source) NewDoctor() *diagnosis.Doctor {
	return &diagnosis.Doctor{
		Clock:    source.Metadata.Clock(),
		Status:   source.API.Status,
		History:  source.API.History,
		Messages: source.API.Messages,
		Links:    source.API.Links,
		Clients:  source.API.Clients,
		Storage:  source.Storage,

		ClientErrors: source.Commands.Timeline,
		Past:         source.Past,
	}
}

// NewServer returns a Server for the services in source. version is Warren's.
func NewServer(source Source, version string, log *slog.Logger) *Server {
	source.Metadata = restrictedMetadata{source.Metadata, source.API.Restrictions}
	source.Commands.Metadata, source.API.Metadata = source.Metadata, source.Metadata
	doctor := source.NewDoctor()
	source.Commands.Doctor, source.API.Doctor = doctor, doctor
	s := &Server{
		source:            source,
		log:               log,
		statusSlots:       make(chan struct{}, statusRequestsMax),
		controlSlots:      make(chan struct{}, controlRequestsMax),
		localControlSlots: make(chan struct{}, controlRequestsMax),
		backupWeights:     semaphore.NewWeighted(backupsMax * backup.PieceBytes),
		feedSlots:         make(chan struct{}, feedRequestsMax),
	}
	s.bodyBudget.LowOnMemory = source.API.Backstop.Engaged
	mux := http.NewServeMux()
	s.register(mux, version)
	resources := resource.NewHandler(source.API, s.requireAPIAccess, &s.bodyBudget, log)
	mux.Handle("/api/", s.withOutageReport(resources))
	s.handler = s.withHeaders(withCORS(withEmptyNames(mux, resources)))
	return s
}

// now returns the cluster's time. A session that one node has issued is also valid on the others.
func (s *Server) now() time.Time { return s.source.Metadata.Clock().Now() }

// router is an http.ServeMux. A test passes its own, to compare the patterns with the OpenAPI document.
type router interface {
	Handle(pattern string, h http.Handler)
	HandleFunc(pattern string, h func(http.ResponseWriter, *http.Request))
}

// register adds all routes except those of package resource.
func (s *Server) register(mux router, version string) {
	ui := page.NewHandler()
	mux.HandleFunc("GET /{$}", rootHandler(ui))
	mux.Handle("GET "+page.Prefix, ui)
	registerHealth(mux, s.source.API.Status.Ready)
	mux.HandleFunc("GET "+statusPath, s.serveStatus)
	mux.HandleFunc("POST "+api.ControlPath, s.requireControlAccess(s.serveControl))
	mux.HandleFunc("POST "+api.BackupPath, s.requireBackupAccess(s.serveBackup))
	mux.HandleFunc("POST "+api.BackupStoredPath, s.requireBackupAccess(s.serveBackupStored))
	mux.HandleFunc("POST "+api.RestorePath, s.requireBackupAccess(s.serveRestore))
	mux.HandleFunc("POST "+api.ComparePath, s.requireBackupAccess(s.serveCompare))
	mux.HandleFunc("POST "+api.StandbyFeedPath, s.serveFeed)
	s.registerMigration(mux)
	mux.HandleFunc("POST "+sessionPath, s.serveLogin)
	mux.HandleFunc("DELETE "+sessionPath, s.serveLogout)
	mux.HandleFunc("GET "+sessionPath, s.serveLoginMethods)
	mux.HandleFunc("GET "+signInPath, s.serveSignIn)
	mux.HandleFunc("GET "+signInCallbackPath, s.serveSignInCallback)
	registerMetrics(mux, s.metricsAuth(true), s.source, version)
}

// withEmptyNames routes paths that name the default exchange by an empty segment, as RabbitMQ's tools do. An
// http.ServeMux would collapse the double slash.
func withEmptyNames(mux, resources http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/api/") && strings.Contains(r.URL.EscapedPath(), "//") {
			resources.ServeHTTP(w, r)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// Run serves a port until ctx ends, and closes it.
func (s *Server) Run(ctx context.Context, ln Port) error {
	return serve(ctx, ln, s.handler, writeTimeout, s.log)
}

// rootHandler serves the web UI to browsers, and a list of endpoints to other clients.
func rootHandler(ui http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if acceptsHTML(r) {
			ui.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("Vary", "Accept, Accept-Encoding")
		fmt.Fprint(w, `This is the management port of a Warren node. Open it in a browser for the web UI.

/healthz                  liveness probe
/readyz                   readiness probe
/metrics                  Prometheus metrics
/api/...                  RabbitMQ's HTTP API
/api/warren/openapi.json  OpenAPI description of Warren's own routes

To manage the node from a shell, run "warren ctl". It supports rabbitmqctl's commands.
`)
	}
}

func isFromOtherAccount(r *http.Request) bool {
	local, isTCP := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	remote, err := netip.ParseAddrPort(r.RemoteAddr)
	return isTCP && err == nil && !isTunneled(r) && socket.PeerIsOtherAccount(local, net.TCPAddrFromAddrPort(remote))
}

// serveStatus serves the cluster status. It needs no login, so it is restricted to local clients, excluding those of a
// local proxy. It names queues only to those who could read them in the data directory.
func (s *Server) serveStatus(w http.ResponseWriter, r *http.Request) {
	if !clientAddress(r).Loopback || isForwarded(r) {
		writeHealth(w, http.StatusForbidden, "failed", "the status is available only to clients on the node's own host, and not through a proxy")
		return
	}

	n, err := amount.Parse("queues", cmp.Or(r.URL.Query().Get("queues"), strconv.Itoa(command.QueuesShown)), typed.Count, 0, command.QueuesShownMax)
	if err != nil {
		writeHealth(w, http.StatusBadRequest, "failed", err.Error())
		return
	}

	maxQueues := int(n)
	if maxQueues > 0 && isFromOtherAccount(r) {
		maxQueues = 0
	}
	select {
	case s.statusSlots <- struct{}{}:
		defer func() { <-s.statusSlots }()
	default:
		writeHealth(w, http.StatusServiceUnavailable, "failed", "too many concurrent status requests; try again")
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), statusTimeout)
	defer cancel()
	st, err := s.source.API.Status.Status(ctx, maxQueues)
	if err != nil {
		s.log.Warn("status request failed", "err", err)
		writeHealth(w, http.StatusServiceUnavailable, "failed", err.Error())
		return
	}
	writeJSON(w, http.StatusOK, st)
}

// clientAddress returns credentials that hold only the client's address and whether it is local.
func clientAddress(r *http.Request) (c mq.Credentials) {
	c.Address, _, _ = net.SplitHostPort(r.RemoteAddr)
	c.Loopback = net.ParseIP(c.Address).IsLoopback() && !isPublic(r)
	return c
}

// credentials returns a user name and password together with the client's address.
func credentials(r *http.Request, user, password string) mq.Credentials {
	c := clientAddress(r)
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
	w.Write(b) // fails only if the client disconnected
}
