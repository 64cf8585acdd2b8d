package protocols

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
	"warren/node/settings"
	"warren/test/harness/client"
)

// startWithHTTPBackend starts a node whose first backend is an HTTP server. That server knows the user ann,
// and allows her every resource whose name starts with "ann".
func startWithHTTPBackend(t *testing.T) (*nodetest.Node, *httptest.Server) {
	t.Helper()
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		ok := q.Get("username") == "ann"
		switch r.URL.Path {
		case "/user":
			ok = ok && q.Get("password") == "secret"
		case "/vhost":
			ok = ok && q.Get("ip") == "127.0.0.1"
		case "/resource":
			ok = ok && strings.HasPrefix(q.Get("name"), "ann")
		}
		fmt.Fprint(w, map[bool]string{true: "allow", false: "deny it is not ann's"}[ok])
	}))
	t.Cleanup(backend.Close)
	cfg := nodetest.SingleNodeConfig(t, "asking")
	cfg.AuthBackends = []settings.AuthStep{{Authn: settings.AuthCache}, {Authn: settings.AuthInternal}}
	cfg.CachedLogins.Backend = settings.AuthStep{Authn: settings.AuthHTTP}
	cfg.HTTPLogins.User, cfg.HTTPLogins.VHost = backend.URL+"/user", backend.URL+"/vhost"
	cfg.HTTPLogins.Resource, cfg.HTTPLogins.Topic = backend.URL+"/resource", backend.URL+"/topic"
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	return nodetest.Start(t, cfg).AwaitReady(), backend
}

func TestHTTPBackendAuthenticatesAndAuthorizes(t *testing.T) {
	t.Parallel() // mostly waiting
	n, _ := startWithHTTPBackend(t)
	c := client.Connect(t, "amqp://ann:secret@"+n.AMQP)
	defer c.Close()
	for queue, code := range map[string]int{"ann-1": 0, "bob-1": amqp091.AccessRefused} {
		ch := client.Open(t, c)
		_, err := ch.QueueDeclare(queue, true, false, false, false, nil)
		if e, _ := err.(*amqp091.Error); (err != nil) != (code != 0) || e != nil && e.Code != code {
			t.Errorf("%s: got %v, want code %d", queue, err, code)
		}
	}
	if _, err := n.TryDial("ann:wrong"); err == nil {
		t.Error("ann logged in with a wrong password")
	}
}

func TestHTTPBackendOutageAffectsOnlyItsLogins(t *testing.T) {
	t.Parallel() // mostly waiting
	n, backend := startWithHTTPBackend(t)
	ann := client.Connect(t, "amqp://ann:secret@"+n.AMQP)
	defer ann.Close()
	backend.Close()
	if _, err := n.TryDial("ann:other"); err == nil || !strings.Contains(err.Error(), "403") {
		t.Errorf("got %v, want a refusal", err)
	}
	guest, err := n.TryDial("guest:guest")
	if err != nil {
		t.Errorf("internal user: %v", err)
	} else {
		guest.Close()
	}
	if _, err := ann.Channel(); err != nil {
		t.Errorf("existing connection: %v", err)
	}
}

func TestUsesOwnUsers(t *testing.T) {
	internal, external := settings.AuthStep{Authn: settings.AuthInternal}, settings.AuthStep{Authn: settings.AuthLDAP}
	mixed, cache := settings.AuthStep{Authn: settings.AuthLDAP, Authz: settings.AuthInternal}, settings.AuthStep{Authn: settings.AuthCache}
	for _, tt := range []struct {
		steps  []settings.AuthStep
		cached settings.AuthStep
		want   bool
	}{
		{nil, settings.AuthStep{}, true},
		{[]settings.AuthStep{external, internal}, settings.AuthStep{}, true},
		{[]settings.AuthStep{external}, settings.AuthStep{}, false},
		{[]settings.AuthStep{mixed}, settings.AuthStep{}, false},
		{[]settings.AuthStep{{Authn: settings.AuthInternal, Authz: settings.AuthLDAP}}, settings.AuthStep{}, false},
		{[]settings.AuthStep{cache}, internal, true},
		{[]settings.AuthStep{cache}, mixed, false},
		{[]settings.AuthStep{external}, internal, false},
	} {
		c := settings.Config{AuthBackends: tt.steps, CachedLogins: settings.CachedLogins{Backend: tt.cached}}
		if got := c.UsesOwnUsers(); got != tt.want {
			t.Errorf("backends %v, cached %v: UsesOwnUsers = %v, want the opposite", tt.steps, tt.cached, got)
		}
	}
}
