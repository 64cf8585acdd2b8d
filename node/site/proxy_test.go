package site

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"warren/bridge/dial"
	"warren/bridge/uri"
)

// startTunnels returns the address of a proxy that wants the login u:p, and connects every tunnel to one server.
func startTunnels(t *testing.T, server net.Addr) string {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodConnect || r.Header.Get("Proxy-Authorization") != "Basic dTpw" {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		out, err := net.Dial("tcp", server.String())
		if err != nil {
			return
		}
		defer out.Close()
		in, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer in.Close()
		fmt.Fprint(in, "HTTP/1.1 200 OK\r\n\r\n")
		go func() { _, _ = io.Copy(in, out) }()
		_, _ = io.Copy(out, in)
	}))
	t.Cleanup(proxy.Close)
	return proxy.Listener.Addr().String()
}

func TestFeedKeepsItsRulesBehindAProxy(t *testing.T) {
	primary := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer primary.Close()
	roots := x509.NewCertPool()
	roots.AddCert(primary.Certificate())
	proxy := startTunnels(t, primary.Listener.Addr())
	_, port, _ := net.SplitHostPort(proxy) // a direct connection would find no TLS there
	for _, tt := range []struct{ host, allowed, password, want string }{
		{"127.0.0.1", "127.0.0.0/8", "p", "<nil>"},
		{"127.0.0.1", "127.0.0.0/8", "s3cret", "status 407"},
		{"localhost", "localhost", "p", "x509"},
		{"localhost", "127.0.0.0/8", "p", "list its name"},
	} {
		hosts, err := dial.ParseHosts(tt.allowed)
		if err != nil {
			t.Fatal(err)
		}
		c := &client{
			proxy: http.ProxyURL(&url.URL{Scheme: "http", User: url.UserPassword("u", tt.password), Host: proxy}),
			dialer: &dial.Dialer{
				Rules: func() dial.Rules { return dial.Rules{AllowedHosts: hosts} },
				TLS: dial.TLS{Config: func(o uri.TLS) (*tls.Config, error) {
					return &tls.Config{RootCAs: roots, ServerName: o.ServerName}, nil
				}},
			},
		}
		_, err = c.post(t.Context(), "https://copier:s3cret@"+net.JoinHostPort(tt.host, port), nil)
		if got := fmt.Sprint(err); !strings.Contains(got, tt.want) || strings.Contains(got, "s3cret") {
			t.Errorf("%+v: got %s", tt, got)
		}
		c.closeIdleConnections()
	}
}
