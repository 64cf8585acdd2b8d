package web

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warren/mq"
)

// fakeServer returns a preset response for each path, and records the requests.
type fakeServer struct {
	*httptest.Server
	responses map[string]string // "status text" by path; the default is 200 allow
	requests  []string          // method, path and form
}

func newFakeServer(t *testing.T, responses map[string]string) *fakeServer {
	server := &fakeServer{responses: responses}
	server.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost && r.URL.RawQuery != "" {
			t.Errorf("POST request has the query %s in its URL", r.URL.RawQuery)
		}
		r.ParseForm()
		server.requests = append(server.requests, r.Method+" "+r.URL.Path+" "+r.Form.Encode())
		status, text := http.StatusOK, "allow"
		if a, ok := server.responses[r.URL.Path]; ok {
			fmt.Sscanf(a, "%d", &status)
			_, text, _ = strings.Cut(a, " ")
		}
		w.WriteHeader(status)
		fmt.Fprint(w, text)
	}))
	t.Cleanup(server.Close)
	return server
}

func (server *fakeServer) config() Config {
	return Config{User: server.URL + "/user", VHost: server.URL + "/vhost", Resource: server.URL + "/resource", Topic: server.URL + "/topic", Timeout: time.Minute, ConnectTimeout: time.Minute}
}

func TestRequestsMatchRabbitMQ(t *testing.T) {
	for method, post := range map[string]bool{"GET": false, "POST": true} {
		server := newFakeServer(t, map[string]string{"/user": "200 Allow Administrator policymaker\n"})
		c := server.config()
		c.Post = post
		u, err := New(c, nil).Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "a&b", Password: "p=1 &", Address: "10.0.0.1"})
		if err != nil || u.Name != "a&b" || fmt.Sprint(u.Tags) != "[administrator policymaker]" {
			t.Fatalf("%s: got %+v, %v", method, u, err)
		}
		if err := errors.Join(u.Rights.Enter("/"), u.Rights.Use("/", "queue", "q", "read"), u.Rights.Route("/", "x", "a.b", "write")); err != nil {
			t.Error(err)
		}
		want := []string{
			" /user password=p%3D1+%26&username=a%26b",
			" /vhost ip=10.0.0.1&tags=administrator+policymaker&username=a%26b&vhost=%2F",
			" /resource name=q&permission=read&resource=queue&tags=administrator+policymaker&username=a%26b&vhost=%2F",
			" /topic name=x&permission=write&resource=topic&routing_key=a.b&tags=administrator+policymaker&username=a%26b&variable_map.username=a%26b&variable_map.vhost=%2F&vhost=%2F",
		}
		for i := range want {
			if i >= len(server.requests) || server.requests[i] != method+want[i] {
				t.Fatalf("requests:\n%s\nwant with %s\n%s", strings.Join(server.requests, "\n"), method, strings.Join(want, "\n"))
			}
		}
	}
}

func TestRequestsHaveClientID(t *testing.T) {
	server := newFakeServer(t, nil)
	u, err := New(server.config(), nil).Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "u", ClientID: "c&1", VHost: "v"})
	if err == nil {
		err = errors.Join(u.Rights.Enter("v"), u.Rights.Use("v", "queue", "q", "read"), u.Rights.Route("v", "x", "k", "write"))
	}
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"/user client_id=c%261&password=&username=u&vhost=v", "/vhost client_id=c%261&", "/resource client_id=c%261&", "&variable_map.client_id=c%261&"} {
		if !strings.Contains(server.requests[i], want) {
			t.Errorf("request %q does not contain %q", server.requests[i], want)
		}
	}
}

func TestCertificateLoginOmitsPassword(t *testing.T) {
	server := newFakeServer(t, nil)
	if _, err := New(server.config(), nil).Login(t.Context(), mq.Credentials{Mechanism: "EXTERNAL", User: "ann"}); err != nil {
		t.Fatal(err)
	}
	if server.requests[0] != "GET /user username=ann" {
		t.Errorf("requests = %q, want a login without a password", server.requests)
	}
}

func TestResponseClassification(t *testing.T) {
	for response, want := range map[string]struct {
		refused bool
		why     string
	}{
		"200 deny":                  {true, `/user responded with "deny"`},
		"200 DENY no such user\n":   {true, `/user responded with "DENY no such user"`},
		"401 who are you":           {true, "/user responded with 401 Unauthorized"},
		"500 oh":                    {false, "/user responded with 500 Internal Server Error"},
		"408 ":                      {false, "/user is overloaded: it responded with 408 Request Timeout"},
		"429 slow down":             {false, "/user is overloaded: it responded with 429 Too Many Requests"},
		"200 allowed":               {false, "expected allow or deny"},
		"200 ":                      {false, "expected allow or deny"},
		"200 <html>It works!</html": {false, "expected allow or deny"},
	} {
		server := newFakeServer(t, map[string]string{"/user": response, "/vhost": response})
		_, err := New(server.config(), nil).Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "ann", Password: "secret"})
		var e *mq.Error
		got := ""
		if errors.As(err, &e) {
			got = e.Why
		} else if err != nil {
			got = err.Error()
		}
		if (e != nil) != want.refused || !strings.Contains(got, want.why) {
			t.Errorf("%q: err = %v with reason %q, want reason %q", response, err, got, want.why)
		}
		r := rights{Backend: New(server.config(), nil)}
		if err := r.Enter("/"); err == nil || !strings.Contains(err.Error(), strings.ReplaceAll(want.why, "/user", "/vhost")) {
			t.Errorf("%q: vhost check = %v, want the same reason as for the login", response, err)
		}
	}
}

func TestTagPreservesVHostCase(t *testing.T) {
	server := newFakeServer(t, map[string]string{"/user": "200 ALLOW Administrator:Shop Monitoring"})
	u, err := New(server.config(), nil).Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "ann", Password: "a"})
	if want := "[administrator:Shop monitoring]"; err != nil || fmt.Sprint(u.Tags) != want {
		t.Errorf("got the tags %v, %v, want %s", u.Tags, err, want)
	}
}

// The server responds only on new connections, as if it had been replaced.
func TestStaleConnectionsFailOnlyOneLogin(t *testing.T) {
	const concurrency = 3
	var arrived sync.WaitGroup
	arrived.Add(concurrency)
	type connNumberKey struct{}
	var conns atomic.Int32
	var replaced atomic.Bool
	staleCtx, endStaleLogin := context.WithCancelCause(t.Context())
	defer endStaleLogin(nil)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isOldConn := r.Context().Value(connNumberKey{}).(int32) <= concurrency; isOldConn && replaced.Load() {
			endStaleLogin(context.DeadlineExceeded) // the time runs out during the request
			<-r.Context().Done()
		} else if isOldConn {
			arrived.Done()
			arrived.Wait() // block all requests, so that each uses its own connection
		}
		fmt.Fprint(w, "allow")
	}))
	server.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
		return context.WithValue(ctx, connNumberKey{}, conns.Add(1))
	}
	server.Start()
	defer server.Close()
	b := New(Config{User: server.URL, Timeout: time.Minute, ConnectTimeout: time.Minute}, nil)
	defer b.Close()
	login := func(ctx context.Context) error {
		_, err := b.Login(ctx, mq.Credentials{Mechanism: "PLAIN", User: "ann", Password: "a"})
		return err
	}
	var wg sync.WaitGroup
	for range concurrency {
		wg.Go(func() {
			if err := login(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	replaced.Store(true)
	if login(staleCtx) == nil {
		t.Error("login on a stale connection succeeded")
	}
	if err := login(t.Context()); err != nil {
		t.Errorf("second login: %v", err)
	}
}

func TestUnreachableServerErrorOmitsCredentials(t *testing.T) {
	release := make(chan struct{})
	slowServer := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-release }))
	defer slowServer.Close()
	defer close(release)
	stoppedServer := httptest.NewServer(nil)
	stoppedServer.Close()
	for _, tt := range []struct {
		url, want string
		timeout   time.Duration
	}{
		{slowServer.URL, "no response within", 50 * time.Millisecond},
		{stoppedServer.URL, "refused", time.Minute},
	} {
		c := Config{User: tt.url + "/user", Timeout: tt.timeout, ConnectTimeout: time.Minute}
		_, err := New(c, nil).Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "ann", Password: "secret"})
		var mqErr *mq.Error
		if err == nil || errors.As(err, &mqErr) || !strings.Contains(err.Error(), tt.want) || !strings.Contains(err.Error(), tt.url) {
			t.Errorf("got %v, want %q", err, tt.want)
		}
		if err != nil && (strings.Contains(err.Error(), "secret") || strings.Contains(err.Error(), "ann")) {
			t.Errorf("the error contains credentials: %v", err)
		}
	}
}

func TestConfigValidate(t *testing.T) {
	completeConfig := Config{User: "http://h/u", VHost: "http://h/v", Resource: "https://h/r", Topic: "http://h/t"}
	if err := completeConfig.Validate(true); err != nil {
		t.Error(err)
	}
	loginOnlyConfig := Config{User: "http://h/u"}
	if err := loginOnlyConfig.Validate(false); err != nil {
		t.Error(err)
	}
	if err := loginOnlyConfig.Validate(true); err == nil || !strings.Contains(err.Error(), "auth_http.vhost_path") {
		t.Errorf("Validate error = %v, want a missing vhost_path", err)
	}
	for _, bad := range []string{"", "h/u", "/auth", "ftp://h/u", "http://", (&url.URL{Opaque: "x"}).String()} {
		if err := (&Config{User: bad}).Validate(false); err == nil {
			t.Errorf("Validate accepted %q", bad)
		}
	}
}

func TestRedirectIsNotFollowed(t *testing.T) {
	targetServer := newFakeServer(t, nil)
	redirectServer := httptest.NewServer(http.RedirectHandler(targetServer.URL+"/user", http.StatusTemporaryRedirect))
	defer redirectServer.Close()
	for _, post := range []bool{false, true} {
		c := Config{User: redirectServer.URL + "/user", Post: post, Timeout: time.Minute, ConnectTimeout: time.Minute}
		_, err := New(c, nil).Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "ann", Password: "secret"})
		if err == nil || !strings.Contains(err.Error(), "responded with 307 Temporary Redirect") {
			t.Errorf("got %v, want the redirect status", err)
		}
	}
	if len(targetServer.requests) > 0 {
		t.Errorf("the redirect target received %q", targetServer.requests)
	}
}
