package certificate

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/internal/textfile"
	"warren/management/api"
)

const (
	// pollInterval is how often the files are checked for changes.
	pollInterval = 30 * time.Second
	fileBytesMax = 1 << 20
)

// Reloader holds the TLS configuration of one listener, and reloads it when its files change.
type Reloader struct {
	options     Options
	log         *slog.Logger
	current     atomic.Pointer[loadedConfig]
	revocations atomic.Pointer[revocations] // nil with CRLOff

	mu      sync.Mutex // held while files are read
	lastErr string     // the last logged reload error; guarded by mu
}

// loadedConfig is an immutable snapshot of the files and the configuration built from them.
type loadedConfig struct {
	files       [][]byte
	config      *tls.Config
	certs       []api.Certificate
	authorities []*x509.Certificate // of clients
}

// NewReloader validates o and loads its files.
func NewReloader(o Options, log *slog.Logger) (*Reloader, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	r := &Reloader{options: o, log: log}
	return r, r.Reload()
}

// Config returns the listener's TLS configuration. Each connection uses the most recently loaded files.
func (r *Reloader) Config() *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return r.current.Load().config, nil },
	}
}

// Certificates returns the listener's certificates and those of its client authorities. It adds the revocation lists
// that are about to expire, which locks clients out too.
func (r *Reloader) Certificates() []api.Certificate {
	all := slices.Clip(r.current.Load().certs)
	if revocations := r.revocations.Load(); revocations != nil {
		for _, l := range slices.Concat(revocations.lists, revocations.missing) {
			if l.isDue() {
				all = append(all, api.Certificate{File: l.file, Subject: "revocation list", Ends: l.nextUpdate})
			}
		}
	}
	return all
}

// Watch reloads changed files until ctx is done. Existing connections are not affected.
func (r *Reloader) Watch(ctx context.Context) {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			_ = r.Reload() // Reload logs the error
		case <-ctx.Done():
			return
		}
	}
}

// Reload rereads the files. If they are unusable, it keeps the previous configuration, logs the error once
// and returns it. An unusable certificate does not hold back new revocations.
func (r *Reloader) Reload() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	isFirst := r.current.Load() == nil
	err := errors.Join(r.reloadCertificates(), r.reloadRevocations())
	if err == nil {
		r.lastErr = ""
	} else if !isFirst && err.Error() != r.lastErr {
		r.log.Warn("failed to load some new TLS files; their previous contents remain in use", "err", err)
		r.lastErr = err.Error()
	}
	return err
}

func (r *Reloader) reloadRevocations() error {
	if r.options.CRLCheck == CRLOff {
		return nil
	}
	var authorities []*x509.Certificate
	if current := r.current.Load(); current != nil {
		authorities = current.authorities
	}
	old := cmp.Or(r.revocations.Load(), &revocations{})
	next, err := old.reload(r.options.CRLPaths, authorities)
	r.revocations.Store(next)
	if err != nil {
		return fmt.Errorf("crl_sources: %w", err)
	}
	return nil
}

func (r *Reloader) reloadCertificates() error {
	old := r.current.Load()
	next, err := r.options.load(old)
	if err != nil || next == old {
		return err
	}
	if old != nil {
		err = next.keepValidCertificates(old)
	}
	if old != nil && err == nil {
		r.log.Info("reloaded the TLS certificate", "certificate", next.certs[0].Subject, "expires", next.certs[0].Ends)
	}
	next.config.VerifyConnection = r.verifyClient
	r.current.Store(next)
	return err
}

// verifyClient applies the checks that package tls lacks to a client's verified chains.
func (r *Reloader) verifyClient(s tls.ConnectionState) error {
	if len(s.PeerCertificates) == 0 {
		return nil
	}
	err := checkDepth(s.VerifiedChains, r.options.Depth)
	if err != nil || r.options.CRLCheck == CRLOff {
		return err
	}
	return r.revocations.Load().checkChains(s.VerifiedChains, r.current.Load().authorities, r.options.CRLCheck)
}

// load reads all files. It returns old if they are unchanged.
func (o *Options) load(old *loadedConfig) (*loadedConfig, error) {
	names := make([]string, 0, 2*len(o.Pairs)+2)
	for _, p := range o.Pairs {
		names = append(names, p.CertFile, p.KeyFile)
	}
	for _, name := range []string{o.IssuersFile, o.CAFile} {
		if name != "" {
			names = append(names, name)
		}
	}
	l := &loadedConfig{files: make([][]byte, len(names))}
	for i, name := range names {
		var err error
		if l.files[i], err = textfile.Read(name, fileBytesMax); err != nil {
			return nil, fmt.Errorf("read %w", err)
		}
	}
	if old != nil && slices.EqualFunc(old.files, l.files, slices.Equal) {
		return old, nil
	}
	l.config = &tls.Config{
		MinVersion:   tls.VersionTLS12,
		CipherSuites: o.Ciphers,
		// Frames are written in batches, so large records add no latency.
		DynamicRecordSizingDisabled: true,
	}
	if len(o.Ciphers) == 0 {
		l.config.CipherSuites = defaultCipherSuites()
	}
	if len(o.Versions) > 0 {
		l.config.MinVersion, l.config.MaxVersion = slices.Min(o.Versions), slices.Max(o.Versions)
	}
	var issuers, lastFileCerts []*x509.Certificate
	for i := 2 * len(o.Pairs); i < len(names); i++ {
		var err error
		if lastFileCerts, err = parseAuthorities(names[i], l.files[i]); err != nil {
			return nil, err
		}
		issuers = append(issuers, lastFileCerts...)
	}
	for i, p := range o.Pairs {
		cert, err := p.parse(l.files[2*i], l.files[2*i+1])
		if err != nil {
			return nil, err
		}
		completeChain(&cert, issuers)
		l.config.Certificates = append(l.config.Certificates, cert)
		l.certs = append(l.certs, api.Certificate{File: p.CertFile, Subject: Subject(cert.Leaf), Ends: cert.Leaf.NotAfter})
	}
	if o.CAFile != "" {
		o.configureClientAuth(l, lastFileCerts)
	}
	return l, nil
}

// configureClientAuth adds the authorities to l and, if o.Verify is set, enables client verification.
func (o *Options) configureClientAuth(l *loadedConfig, authorities []*x509.Certificate) {
	l.authorities = authorities
	pool := x509.NewCertPool()
	for _, c := range authorities {
		pool.AddCert(c)
		l.certs = append(l.certs, api.Certificate{File: o.CAFile, Subject: Subject(c), Ends: c.NotAfter, Authority: true})
	}
	if !o.Verify {
		return
	}
	l.config.ClientCAs, l.config.ClientAuth = pool, tls.VerifyClientCertIfGiven
	if o.Require {
		l.config.ClientAuth = tls.RequireAndVerifyClientCert
	}
	// A resumed session presents no certificate, so a client that was accepted before the authorities changed
	// would still be accepted afterwards.
	l.config.SessionTicketsDisabled = true
}
