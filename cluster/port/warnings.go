package port

import (
	"errors"
	"os"
	"sync"
	"time"

	"warren/internal/recent"
)

const (
	// warnEvery is how often the log repeats a warning about one peer with one cause.
	warnEvery = time.Minute
	// warningsMax limits the warnings that are remembered, because any host can connect to the port.
	warningsMax = 1024
)

// warnings limits the rate of the port's warnings. Peers retry several times per second.
type warnings struct {
	mu   sync.Mutex
	last recent.Map[warningKey, warning]
}

type warningKey struct{ peer, cause string }

type warning struct {
	loggedAt   time.Time
	suppressed int // warnings suppressed since loggedAt
}

func newWarnings() *warnings {
	return &warnings{last: recent.New[warningKey, warning](warningsMax, 2*warnEvery)}
}

// shouldLog reports whether to log a warning, and how many like it were suppressed since the last one.
func (w *warnings) shouldLog(peer string, err error) (suppressed int, ok bool) {
	key := warningKey{peer, causeOf(err)}
	w.mu.Lock()
	defer w.mu.Unlock()
	last, _ := w.last.Get(key)
	if time.Since(last.loggedAt) < warnEvery {
		last.suppressed++
		w.last.Put(key, last)
		return 0, false
	}
	w.last.Put(key, warning{loggedAt: time.Now()})
	return last.suppressed, true
}

// causeOf returns the text of the innermost error, without the roles and port numbers that differ between
// attempts.
func causeOf(err error) string {
	for {
		inner := errors.Unwrap(err)
		if inner == nil || inner == errHelloRefused { // its wrapper has the reason
			return err.Error()
		}
		err = inner
	}
}

// warn logs a failed connection from or to a peer, at a limited rate.
func (p *Port) warn(message, peer string, err error) {
	if suppressed, ok := p.warnings.shouldLog(peer, err); ok {
		p.log.Warn(message, "peer", peer, "err", err, "suppressed", suppressed)
	}
}

// warnAcceptError logs the failed handshake of an accepted connection.
func (p *Port) warnAcceptError(host string, err error) {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		p.warn("the handshake of a cluster connection timed out", host, err)
		return
	}
	p.warn("cluster connection refused", host, err)
}

// warnDialError logs a failure of Dial that an operator has to resolve.
func (p *Port) warnDialError(addr string, err error) {
	switch {
	case isSecretMismatch(err):
		p.warn("cluster secret mismatch", addr, err)
	case errors.Is(err, ErrForeignTLS):
		p.warn("the address is not a cluster port", addr, err)
	case errors.Is(err, errOlderMember):
		p.warn("a member runs an older version", addr, err)
	case errors.Is(err, ErrNotAdmitted):
		p.warn("a peer refused to admit this node", addr, err)
	}
}
