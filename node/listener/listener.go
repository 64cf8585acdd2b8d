// Package listener has the ports at which a node serves: it opens them all before anything else
// is done, and keeps the certificates of those that speak TLS. It knows no protocol above that.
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

// Use is what a port is for, as errors name it.
type Use string

// The uses.
const (
	AMQP       Use = "AMQP"
	STOMP      Use = "STOMP"
	WebSTOMP   Use = "Web STOMP"
	WebAMQP    Use = "Web AMQP"
	Stream     Use = "stream"
	HTTP       Use = "HTTP"
	PublicHTTP Use = "public HTTP"
	Metrics    Use = "metrics"
	Profiles   Use = "profiles"
	Cluster    Use = "other nodes" // for Check alone: the cluster opens its own port
)

// ForClients reports whether a port serves a messaging protocol.
func (u Use) ForClients() bool {
	return !slices.Contains([]Use{HTTP, PublicHTTP, Metrics, Profiles, Cluster}, u)
}

// Place is an address to listen at.
type Place struct {
	Use     Use
	Address string
	TLS     *certificate.Options // nil in the clear
	Proxied bool                 // behind a proxy that sends PROXY headers, below TLS
	HTTP    api.HTTPPort         // of a port for HTTP
	Network Network              // nil is the operating system's; another one has to refuse clients itself until Admit
}

// Network opens ports.
type Network interface {
	Listen(ctx context.Context, address string) (net.Listener, error)
}

// Listener is an open port.
type Listener struct {
	Place
	net.Listener
	reloader *certificate.Reloader // nil in the clear
}

// Secure speaks TLS on what comes from ln, if the port is for that. ln may be the Listener
// itself, or one that lets less through.
func (l *Listener) Secure(ln net.Listener) net.Listener {
	if l.reloader == nil {
		return ln
	}
	return tls.NewListener(ln, l.reloader.Config())
}

// HTTPOptions say how the port serves HTTP.
func (l *Listener) HTTPOptions() api.HTTPPort { return l.HTTP }

// Certificates are those of a port for TLS.
func (l *Listener) Certificates() []api.Certificate {
	if l.reloader == nil {
		return nil
	}
	return l.reloader.Certificates()
}

// Set is all that a node listens at.
type Set struct {
	all        []*Listener
	admissions []func() error // one for each that refuses clients
}

// Open opens ports. One that is taken ends the start at once, with nothing changed, unless it
// is for metrics, which are with the rest of HTTP too. Those for clients refuse them until
// Admit: a node may wait for its cluster for a long time, and who tries several nodes must not
// hang on this one meanwhile.
func Open(endpoints []Place, log *slog.Logger) (*Set, error) {
	s := &Set{}
	for _, p := range endpoints {
		err := s.open(p, log)
		if p.Use == Metrics && PortTaken(err) {
			log.Warn("the metrics port is in use by another process; metrics remain available on the HTTP port", "address", p.Address)
			continue
		}
		if err == nil {
			continue
		}
		s.Close()
		hint := ""
		if PortTaken(err) {
			hint = " (is another node or broker running? choose another port)"
		}
		return nil, fmt.Errorf("%w%s", p.listenError(err), hint)
	}
	return s, nil
}

func (s *Set) open(p Place, log *slog.Logger) error {
	l := &Listener{Place: p}
	var err error
	if p.TLS != nil {
		if l.reloader, err = certificate.NewReloader(*p.TLS, log.With("port", p.Address)); err != nil {
			return fmt.Errorf("TLS: %w", err)
		}
	}
	if p.Network == nil {
		l.Listener, err = net.Listen("tcp", p.Address)
	} else {
		l.Listener, err = p.Network.Listen(context.Background(), p.Address)
	}
	if err != nil {
		return err
	}
	s.all = append(s.all, l)
	plain := l.Listener
	if p.Proxied {
		l.Listener = proxyListener{plain}
	}
	if _, port, _ := net.SplitHostPort(p.Address); !p.Use.ForClients() || port == "0" || p.Network != nil {
		return nil // a port that the system chose is lost when its socket does not listen
	}
	admit, err := refuse(plain)
	s.admissions = append(s.admissions, admit)
	return err
}

// PortTaken reports whether an error of a listener says that another one has its port.
func PortTaken(err error) bool {
	const onWindows = syscall.Errno(10048) // WSAEADDRINUSE
	return errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, onWindows)
}

// Admit lets clients in.
func (s *Set) Admit() error {
	for _, admit := range s.admissions {
		if err := admit(); err != nil {
			return err
		}
	}
	s.admissions = nil
	return nil
}

// For returns the ports for a use, those in the clear first.
func (s *Set) For(u Use) (all []*Listener) {
	for _, secure := range []bool{false, true} {
		for _, l := range s.all {
			if l.Use == u && (l.reloader != nil) == secure {
				all = append(all, l)
			}
		}
	}
	return all
}

// Close closes all ports.
func (s *Set) Close() {
	for _, l := range s.all {
		l.Listener.Close()
	}
}

// WatchCertificates looks for new files until ctx ends.
func (s *Set) WatchCertificates(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, l := range s.all {
		if l.reloader != nil {
			wg.Go(func() { l.reloader.Watch(ctx) })
		}
	}
}

// ReloadCertificates takes new files now. Where these cannot be used, the old ones still count.
func (s *Set) ReloadCertificates() error {
	var errs []error
	for _, l := range s.all {
		if l.reloader == nil {
			continue
		}
		if err := l.reloader.Reload(); err != nil {
			errs = append(errs, fmt.Errorf("%s on %s: %w", l.Use, l.Address, err))
		}
	}
	return errors.Join(errs...)
}
