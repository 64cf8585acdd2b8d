package port

import (
	"errors"
	"os"
	"time"
)

// warnEvery is how often the log repeats a warning about one peer with one cause. Peers retry several times per second.
const warnEvery = time.Minute

// shouldLog reports whether to log a warning, and how many like it were suppressed since the last one.
func (p *Port) shouldLog(peer string, err error) (suppressed int, ok bool) {
	return p.warnings.Count(peer+" "+causeOf(err), warnEvery)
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
	if suppressed, ok := p.shouldLog(peer, err); ok {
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
