package client

import (
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestDataDirHintOnlyForDefaultAddress(t *testing.T) {
	dir := t.TempDir()
	for nodeOption, wantHint := range map[string]bool{"": true, "127.0.0.1:15672": false} {
		nodes, err := (&Nodes{Wanted: nodeOption, DataDir: dir}).Find()
		if err != nil {
			t.Fatal(err)
		}
		text := explainDialError(nodes[0], &net.OpError{Op: "dial", Err: errors.New("refused")}).Error()
		if strings.Contains(text, dir) != wantHint || strings.Contains(text, "--data-dir") != wantHint {
			t.Errorf("--node %q: error = %q, want data directory hint = %v", nodeOption, text, wantHint)
		}
	}
}

func TestTLSErrorAdvice(t *testing.T) {
	srv := httptest.NewUnstartedServer(http.NotFoundHandler())
	srv.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	srv.StartTLS()
	defer srv.Close()
	for nodeOption, want := range map[string]string{srv.Listener.Addr().String(): "Use --node " + srv.URL, srv.URL: "SSL_CERT_FILE"} {
		n := Nodes{Wanted: nodeOption, DataDir: t.TempDir()}
		if err := n.Alive(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("--node %s: error = %v, want one that contains %q", nodeOption, err, want)
		}
	}
}
