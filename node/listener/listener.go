// Package listener manages a node's listening ports. It opens them at the beginning of startup and
// reloads the certificates of the TLS listeners. It does not know the protocols above TLS.
package listener

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"syscall"

	"warren/management/api"
	"warren/node/certificate"
)

// Use is the purpose of a port. Its value appears in error messages.
type Use string

// Values of Use.
const (
	AMQP       Use = "AMQP"
	STOMP      Use = "STOMP"
	WebSTOMP   Use = "Web STOMP"
	WebAMQP    Use = "Web AMQP"
	MQTT       Use = "MQTT"
	WebMQTT    Use = "Web MQTT"
	Stream     Use = "stream"
	HTTP       Use = "HTTP"
	PublicHTTP Use = "public HTTP"
	Metrics    Use = "metrics"
	Profiles   Use = "profiles"
	Cluster    Use = "other nodes" // only for Check: the cluster opens its own port
)

// ForClients reports whether a port serves a messaging protocol.
func (u Use) ForClients() bool {
	return !slices.Contains([]Use{HTTP, PublicHTTP, Metrics, Profiles, Cluster}, u)
}

// Endpoint describes an address to listen on.
type Endpoint struct {
	Use     Use
	Address string
	TLS     *certificate.Options // nil for plaintext
	Proxied bool                 // connections start with a PROXY header, before TLS
	HTTP    api.HTTPPort         // options of an HTTP port
	Network Network              // nil selects the OS network; a custom one must refuse clients until Admit
	// Optional turns a failure to open the port into a warning.
	Optional bool
}

// Network opens ports.
type Network interface {
	Listen(ctx context.Context, address string) (net.Listener, error)
}

// Listener is an open port.
type Listener struct {
	Endpoint
	net.Listener
	reloader *certificate.Reloader // nil for plaintext
	gate     *gate                 // nil unless the port can refuse clients
	log      *slog.Logger
	unwatch  func() // set while its certificate files are watched
}

// Secure wraps ln in TLS if this is a TLS port. ln may be the Listener itself or a wrapper that limits its
// connections.
func (l *Listener) Secure(ln net.Listener) net.Listener {
	if l.reloader == nil {
		return ln
	}
	return tls.NewListener(ln, l.reloader.Config())
}

// HTTPOptions returns the port's HTTP options.
func (l *Listener) HTTPOptions() api.HTTPPort { return l.HTTP }

// Certificates returns the certificates of a TLS port, or nil.
func (l *Listener) Certificates() []api.Certificate {
	if l.reloader == nil {
		return nil
	}
	return l.reloader.Certificates()
}

// Set is the set of a node's listeners. It is safe for concurrent use.
type Set struct {
	mu        sync.Mutex
	listeners []*Listener
	admitted  bool
	suspended bool
	watch     func(*Listener) // set while WatchCertificates runs
}

// Open opens the endpoints. If a port is in use, Open closes all ports and fails. A metrics port that is in
// use is only skipped, because the management port serves metrics too.
//
// Client ports refuse connections until Admit is called. A node may wait a long time for its cluster, and a
// client that tries several nodes must not hang on this one.
func Open(endpoints []Endpoint, log *slog.Logger) (*Set, error) {
	s := &Set{}
	if err := s.Add(endpoints, log); err != nil {
		return nil, err
	}
	return s, nil
}

// Add opens further endpoints, as Open does. After an error, the set is unchanged.
func (s *Set) Add(endpoints []Endpoint, log *slog.Logger) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := len(s.listeners)
	for _, p := range endpoints {
		err := s.open(p, log)
		if p.Use == Metrics && PortTaken(err) {
			log.Warn("the metrics port is in use by another process; metrics remain available on the HTTP port", "address", p.Address)
			continue
		}
		if err == nil || p.tolerate(err, log) {
			continue
		}
		for _, l := range s.listeners[before:] {
			l.Close()
		}
		s.listeners = s.listeners[:before]
		hint := ""
		if PortTaken(err) {
			hint = " (is another node or broker running? choose another port)"
		}
		return fmt.Errorf("%w%s", p.listenError(err), hint)
	}
	if s.watch != nil {
		for _, l := range s.listeners[before:] {
			s.watch(l)
		}
	}
	return nil
}

// tolerate reports whether the node runs without a port that has failed to open, and if so logs the error.
func (e *Endpoint) tolerate(err error, log *slog.Logger) bool {
	if e.Optional {
		log.Warn("running without a port for "+string(e.Use)+" connections", "address", e.Address, "error", err)
	}
	return e.Optional
}

// Remove closes a listener.
func (s *Set) Remove(l *Listener) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removeLocked(l)
}

func (s *Set) removeLocked(l *Listener) {
	s.listeners = slices.DeleteFunc(s.listeners, func(other *Listener) bool { return other == l })
	if l.unwatch != nil {
		l.unwatch()
	}
	l.Close()
}

// all returns a copy of the list of listeners.
func (s *Set) all() []*Listener {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.listeners)
}

func (s *Set) open(p Endpoint, log *slog.Logger) error {
	l := &Listener{Endpoint: p, log: log}
	var err error
	if p.TLS != nil {
		if l.reloader, err = certificate.NewReloader(*p.TLS, log.With("port", p.Address)); err != nil {
			return fmt.Errorf("TLS: %w", err)
		}
	}
	if l.Listener, err = p.listen(); err != nil {
		return err
	}
	s.listeners = append(s.listeners, l)
	_, isUnix := UnixPath(p.Address)
	_, port, _ := net.SplitHostPort(p.Address)
	isEphemeral := port == "0" && !isUnix // it is released when its socket stops listening
	if p.Use.ForClients() && p.Network == nil && !isEphemeral {
		l.gate = newGate(l.Listener)
		l.Listener = l.gate
	}
	if p.Proxied {
		l.Listener = proxyListener{l.Listener}
	}
	return s.updateGateLocked(l)
}

func (e *Endpoint) listen() (net.Listener, error) {
	if e.Network != nil {
		return e.Network.Listen(context.Background(), e.Address)
	}
	if path, isUnix := UnixPath(e.Address); isUnix {
		return listenUnix(path)
	}

	var config net.ListenConfig
	config.SetMultipathTCP(false) // before Linux 6.9, such a socket cannot limit its unsent bytes
	return config.Listen(context.Background(), "tcp", e.Address)
}

// updateGateLocked makes a client port accept or refuse connections, as the state of the set requires.
func (s *Set) updateGateLocked(l *Listener) error {
	if l.gate == nil {
		return nil
	}
	return l.gate.setRefusing(!s.admitted || s.suspended)
}

// PortTaken reports whether err means that the address is already in use.
func PortTaken(err error) bool {
	const onWindows = syscall.Errno(10048) // WSAEADDRINUSE
	return errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, onWindows)
}

// Admit makes the client ports accept connections, unless they are suspended.
func (s *Set) Admit() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.admitted = true
	for _, l := range slices.Clone(s.listeners) {
		if err := s.updateGateLocked(l); err != nil {
			if !l.tolerate(err, l.log) {
				return l.listenError(err)
			}
			s.removeLocked(l)
		}
	}
	return nil
}

// SetSuspended makes the client ports refuse connections, or ends that. It returns the errors of the ports that are
// not optional. Each call tries the failed ports again.
func (s *Set) SetSuspended(suspended bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.suspended = suspended
	var errs []error
	for _, l := range s.listeners {
		err := s.updateGateLocked(l)
		if err != nil && !l.Optional {
			errs = append(errs, l.listenError(err))
		}
	}
	return errors.Join(errs...)
}

// For returns the listeners for a use, plaintext ones first.
func (s *Set) For(u Use) (all []*Listener) {
	listeners := s.all()
	for _, secure := range []bool{false, true} {
		for _, l := range listeners {
			if l.Use == u && (l.reloader != nil) == secure {
				all = append(all, l)
			}
		}
	}
	return all
}

// Close closes all ports.
func (s *Set) Close() {
	for _, l := range s.all() {
		l.Listener.Close()
	}
}

// WatchCertificates reloads changed certificate files until ctx is done.
func (s *Set) WatchCertificates(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	s.mu.Lock()
	s.watch = func(l *Listener) {
		if l.reloader != nil {
			ctx, cancel := context.WithCancel(ctx)
			l.unwatch = cancel
			wg.Go(func() { l.reloader.Watch(ctx) })
		}
	}
	for _, l := range s.listeners {
		s.watch(l)
	}
	s.mu.Unlock()
	<-ctx.Done()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watch = nil
}

// ReloadCertificates reloads the certificate files immediately. A listener whose new files are unusable keeps
// the old ones.
func (s *Set) ReloadCertificates() error {
	var errs []error
	for _, l := range s.all() {
		if l.reloader == nil {
			continue
		}
		if err := l.reloader.Reload(); err != nil {
			errs = append(errs, fmt.Errorf("%s on %s: %w", l.Use, l.Address, err))
		}
	}
	return errors.Join(errs...)
}
