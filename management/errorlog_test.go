package management

import (
	"bytes"
	"crypto/tls"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestRevokedHTTPSClientIsLogged(t *testing.T) {
	for reason, want := range map[string]bool{"the certificate of CN=app is revoked": true, "EOF": false} {
		var logged bytes.Buffer
		srv := httptest.NewUnstartedServer(http.NotFoundHandler())
		srv.Config.ErrorLog = newErrorLog(slog.New(slog.NewTextHandler(&logged, nil)))
		srv.TLS = &tls.Config{VerifyConnection: func(tls.ConnectionState) error { return errors.New(reason) }}
		srv.StartTLS()
		if _, err := srv.Client().Get(srv.URL); err == nil {
			t.Error("the handshake succeeded")
		}
		srv.Config.Shutdown(t.Context()) // waits for the connection's goroutine
		srv.Close()
		if strings.Contains(logged.String(), reason) != want {
			t.Errorf("%s: the log has %q", reason, &logged)
		}
	}
}
