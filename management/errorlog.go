package management

import (
	"log"
	"log/slog"
	"regexp"
	"strings"

	"warren/internal/handshake"
)

var (
	// handshakePattern matches net/http's report of a failed handshake. It gives no other access to that error.
	handshakePattern = regexp.MustCompile(`^http: TLS handshake error from (\S+): (.*)`)
	// revocationPattern matches the error for a client that package certificate has refused because of crl_check.
	revocationPattern = regexp.MustCompile(`^(the certificate of .* is revoked|crl_sources )`)
)

// errorLog receives the errors of an http.Server. Most are caused by port scans and probes, and need no attention.
type errorLog struct{ log *slog.Logger }

func newErrorLog(to *slog.Logger) *log.Logger { return log.New(errorLog{to}, "", 0) }

func (e errorLog) Write(line []byte) (int, error) {
	text := strings.TrimSpace(string(line))
	var peer, cause string
	m := handshakePattern.FindStringSubmatch(text)
	if m != nil {
		peer, cause = m[1], m[2]
	}
	rejection := handshake.ExplainRejection(cause)
	switch {
	case revocationPattern.MatchString(cause):
		e.log.Warn("HTTPS client refused", "peer", peer, "why", cause)
	case rejection != "":
		e.log.Warn("HTTPS handshake failed", "peer", peer, "err", rejection)
	default:
		e.log.Debug(text)
	}
	return len(line), nil
}
