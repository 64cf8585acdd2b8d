package management

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"warren/management/managementtest"
)

// requestAs sends a request from the loopback address with HTTP Basic authentication.
func requestAs(t *testing.T, n *managementtest.Node, method, path, user string, header ...string) *httptest.ResponseRecorder {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), method, path, nil)
	r.RemoteAddr = localAddr
	if user != "" {
		r.SetBasicAuth(user, user)
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	NewServer(newSource(n), "0.1.0", slog.New(slog.DiscardHandler)).handler.ServeHTTP(w, r)
	return w
}

func decodeNames(t *testing.T, w *httptest.ResponseRecorder) (names []string) {
	t.Helper()
	if w.Code != 200 {
		t.Fatalf("%d %s, want 200", w.Code, w.Body)
	}
	var list []map[string]any
	if err := json.Unmarshal(w.Body.Bytes(), &list); err != nil {
		t.Fatal(err)
	}
	for _, c := range list {
		names = append(names, c["name"].(string))
	}
	return names
}

func TestLoginRequiresManagementTag(t *testing.T) {
	for _, tt := range []struct {
		user, clientAddr string
		code             int
	}{
		{"", localAddr, 401}, {"guest", localAddr, 200}, {"guest", remoteAddr, 401}, {"watch", remoteAddr, 200}, {"mole", localAddr, 200},
		{"plain", localAddr, 401}, {"poet", localAddr, 401}, {"nobody", localAddr, 401},
	} {
		r := httptest.NewRequestWithContext(t.Context(), "GET", "/api/connections", nil)
		r.RemoteAddr = tt.clientAddr
		if tt.user != "" {
			r.SetBasicAuth(tt.user, tt.user)
		}
		w := httptest.NewRecorder()
		NewServer(newSource(managementtest.SampleNode()), "0.1.0", slog.New(slog.DiscardHandler)).handler.ServeHTTP(w, r)
		if w.Code != tt.code {
			t.Errorf("%q from %s: %d, want %d", tt.user, tt.clientAddr, w.Code, tt.code)
		}
		if challenged := strings.HasPrefix(w.Header().Get("WWW-Authenticate"), "Basic "); challenged != (tt.code == 401) {
			t.Errorf("%q from %s: WWW-Authenticate %q with %d", tt.user, tt.clientAddr, w.Header().Get("WWW-Authenticate"), w.Code)
		}
	}
	n := managementtest.SampleNode()
	n.LoginErr = errors.New("no metadata leader")
	if w := requestAs(t, n, "GET", "/api/connections", "guest"); w.Code != 503 {
		t.Errorf("unverifiable login: %d, want 503", w.Code)
	}
}

func TestListConnections(t *testing.T) {
	for _, path := range []string{"/api/connections", "/api/connections/"} {
		if got := decodeNames(t, requestAs(t, managementtest.SampleNode(), "GET", path, "guest")); strings.Join(got, ", ") != managementtest.FirstConn+", "+managementtest.SecondConn {
			t.Errorf("GET %s: names = %q, want both connections", path, got)
		}
	}
	var got map[string]any
	w := requestAs(t, managementtest.SampleNode(), "GET", "/api/connections/"+url.PathEscape(managementtest.FirstConn), "guest")
	if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || w.Code != 200 {
		t.Fatal(w.Code, w.Body, err)
	}
	for key, want := range map[string]any{
		"name": managementtest.FirstConn, "user": "guest", "vhost": "/", "node": "node1", "state": "running", "channels": 2.0,
		"peer_host": "127.0.0.1", "peer_port": 46202.0, "type": "network", "protocol": "AMQP 0-9-1", "user_who_performed_action": "guest", "ssl": false,
	} {
		if got[key] != want {
			t.Errorf("%s: got %v, want %v", key, got[key], want)
		}
	}
	if body := requestAs(t, &managementtest.Node{Tags: managementtest.SampleNode().Tags}, "GET", "/api/connections", "guest").Body.String(); body != "[]" {
		t.Errorf("no connections: %q, want an empty list", body)
	}
	body := requestAs(t, managementtest.SampleNode(), "GET", "/api/connections/"+url.PathEscape(managementtest.SecondConn), "guest").Body.String()
	if !strings.Contains(body, `"user_provided_name":"dig"`) || !strings.Contains(body, `"client_properties":{"connection_name":"dig"}`) {
		t.Errorf("client-provided name is missing: %s", body)
	}
}

func TestConnectionAccessByRole(t *testing.T) {
	for _, tt := range []struct {
		user                    string
		wantVisible             int
		getStatus, deleteStatus int // status codes for guest's connection
	}{{"guest", 2, 200, 204}, {"watch", 2, 200, 401}, {"mole", 1, 401, 401}} {
		n := managementtest.SampleNode()
		if got := decodeNames(t, requestAs(t, n, "GET", "/api/connections", tt.user)); len(got) != tt.wantVisible {
			t.Errorf("%s sees %q, want %d", tt.user, got, tt.wantVisible)
		}
		if w := requestAs(t, n, "GET", "/api/connections/"+url.PathEscape(managementtest.FirstConn), tt.user); w.Code != tt.getStatus {
			t.Errorf("%s gets %d, want %d", tt.user, w.Code, tt.getStatus)
		}
		if w := requestAs(t, n, "DELETE", "/api/connections/"+url.PathEscape(managementtest.FirstConn), tt.user); w.Code != tt.deleteStatus || (len(n.ClosedConnections) == 1) != (w.Code == 204) {
			t.Errorf("%s deletes: %d and closed %q, want %d", tt.user, w.Code, n.ClosedConnections, tt.deleteStatus)
		}
	}
	n := managementtest.SampleNode()
	if w := requestAs(t, n, "DELETE", "/api/connections/"+url.PathEscape(managementtest.SecondConn), "mole"); w.Code != 204 {
		t.Errorf("closing own connection: %d, want 204", w.Code)
	}
}

func TestCloseConnectionReason(t *testing.T) {
	longReason := strings.Repeat("é", 300)
	for _, tt := range []struct{ header, want string }{
		{"", "Closed via management plugin"},
		{"moving house", "moving house"},
		{"two\x01\tlines\xff", "twolines"},
		{longReason, longReason[:200]},
	} {
		n := managementtest.SampleNode()
		w := requestAs(t, n, "DELETE", "/api/connections/"+url.PathEscape(managementtest.FirstConn), "guest", "X-Reason", tt.header)
		if want := managementtest.FirstConn + " on a: " + tt.want; w.Code != 204 || len(n.ClosedConnections) != 1 || n.ClosedConnections[0] != want {
			t.Errorf("%.20q: %d and closed %q, want %q", tt.header, w.Code, n.ClosedConnections, want)
		}
	}
}

func TestConnectionNotFound(t *testing.T) {
	n := managementtest.SampleNode()
	n.OpenConnections[1].State = "gone"
	for _, tt := range []struct{ method, name string }{{"GET", "nobody"}, {"DELETE", "nobody"}, {"DELETE", url.PathEscape(managementtest.FirstConn)}} {
		w := requestAs(t, n, tt.method, "/api/connections/"+tt.name, "guest")
		if w.Code != 404 || !strings.Contains(w.Body.String(), `"error":"Object Not Found"`) {
			t.Errorf("%s %s: %d %s, want 404", tt.method, tt.name, w.Code, w.Body)
		}
	}
}

func TestCrossOriginDeleteRejected(t *testing.T) {
	for header, code := range map[string]int{"http://example.com": 204, "https://evil.example": 403, "": 204} {
		n := managementtest.SampleNode()
		w := requestAs(t, n, "DELETE", "/api/connections/"+url.PathEscape(managementtest.FirstConn), "guest", "Origin", header)
		if w.Code != code || (len(n.ClosedConnections) == 1) != (code == 204) {
			t.Errorf("from %q: %d and closed %q, want %d", header, w.Code, n.ClosedConnections, code)
		}
	}
}
