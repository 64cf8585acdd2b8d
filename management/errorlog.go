package management

import (
	"log"
	"log/slog"
	"regexp"
	"strings"
)

// revocationPattern matches net/http's report of a client that package certificate has refused because of crl_check.
// net/http gives no other access to the error of a handshake.
var revocationPattern = regexp.MustCompile(`^http: TLS handshake error from (\S+): (the certificate of .* is revoked|crl_sources .*)`)

// errorLog receives the errors of an http.Server. Most are caused by port scans and probes, and need no attention.
type errorLog struct{ log *slog.Logger }

func newErrorLog(to *slog.Logger) *log.Logger { return log.New(errorLog{to}, "", 0) }

func (e errorLog) Write(line []byte) (int, error) {
	text := strings.TrimSpace(string(line))
	if m := revocationPattern.FindStringSubmatch(text); m != nil {
		e.log.Warn("HTTPS client refused", "peer", m[1], "why", m[2])
	} else {
		e.log.Debug(text)
	}
	return len(line), nil
}
