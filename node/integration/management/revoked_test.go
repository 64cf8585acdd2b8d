package management

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/node/groups"
	"warren/node/nodetest"
	"warren/node/settings"
	"warren/test/harness/client"
)

// sendHTTP makes an HTTP request, to which prepare adds the credentials.
func sendHTTP(r *nodetest.Node, method, path, body string, prepare func(*http.Request)) (*http.Response, string) {
	r.T.Helper()
	got := client.API{URL: r.HTTP, Web: r.API("").Web, Prepare: func(req *http.Request) {
		req.Header.Set("Content-Type", "application/json")
		prepare(req)
	}}.Do(r.T, method, path, body)
	return got.Response, string(got.Body)
}

func noCredentials(*http.Request) {}

func TestUserDeletedAfterSnapshotCannotLogIn(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one, two := nodetest.StartTwoVoters(t, nodetest.SingleNodeConfig(t, "one"))
		user := meta.UserPut{Name: "gone", PasswordHash: meta.HashPassword([4]byte{1}, "gone"), Tags: []string{"administrator"}}
		if _, err := one.Metadata.Administer(t.Context(), user); err != nil {
			t.Fatal(err)
		}
		const form = `{"username": "gone", "password": "gone"}`
		session, _ := sendHTTP(one, "POST", "/api/warren/session", form, noCredentials)
		byCookie := func(r *http.Request) { r.AddCookie(session.Cookies()[0]) }
		byPassword := func(r *http.Request) { r.SetBasicAuth("gone", "gone") }
		one.TakeSnapshot(groups.Metadata)
		if _, err := one.Metadata.Administer(t.Context(), meta.UserDelete{Name: "gone"}); err != nil {
			t.Fatal(err)
		}
		oneConfig, twoConfig := one.RestartConfig(), two.RestartConfig()
		two.Stop()
		one.Stop()

		one = nodetest.Start(t, oneConfig)
		nodetest.Await(t, "the metadata snapshot to be restored", func() bool { return one.Broker.View().User("gone") != nil })
		requests := []struct {
			name, method, path, body string
			prepare                  func(*http.Request)
		}{
			{"password", "GET", "/api/definitions", "", byPassword},
			{"cookie", "GET", "/api/whoami", "", byCookie},
			{"form", "POST", "/api/warren/session", form, noCredentials},
			{"command", "POST", api.ControlPath, `{"verb": "list_users"}`, byPassword},
		}
		for _, r := range requests {
			if resp, body := sendHTTP(one, r.method, r.path, r.body, r.prepare); resp.StatusCode != 503 || !strings.Contains(body, "majority") {
				t.Errorf("%s without a majority: %d %.200s, want 503 and the reason", r.name, resp.StatusCode, body)
			}
		}
		if code, _ := one.HTTPCall("GET", "/healthz", ""); code != 200 {
			t.Errorf("/healthz: %d", code)
		}
		listUsersLocally := func() (code int, reply struct{ Rows, Stale any }) {
			resp, body := sendHTTP(one, "POST", api.ControlPath, `{"verb": "list_users"}`, func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+one.Source.ControlSecret()) })
			if err := json.Unmarshal([]byte(body), &reply); err != nil {
				t.Fatal(err)
			}
			return resp.StatusCode, reply
		}
		if code, reply := listUsersLocally(); code != 200 || reply.Rows == nil || reply.Stale != true {
			t.Errorf("a local command without a majority: %d %+v, want rows that are marked as stale", code, reply)
		}

		nodetest.Start(t, twoConfig)
		one.AwaitReady()
		for _, r := range requests {
			if resp, body := sendHTTP(one, r.method, r.path, r.body, r.prepare); resp.StatusCode != 401 {
				t.Errorf("%s with a majority: %d %.200s, want 401", r.name, resp.StatusCode, body)
			}
		}
		nodetest.Await(t, "a local command to find the metadata current", func() bool { _, reply := listUsersLocally(); return reply.Stale == nil })
	})
}

func TestLoginWithoutMajorityReportsReason(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one, two := nodetest.StartTwoVoters(t, nodetest.SingleNodeConfig(t, "one"))
		two.Stop()
		nodetest.Await(t, "the metadata to have no leader", func() bool { return !one.Broker.Metadata().Leads() })
		nodetest.Await(t, "the lease to end", func() bool { return !one.Broker.Metadata().Lease.Check() })
		dialedAt := time.Now()
		c, err := one.TryDial("guest:guest")
		if err == nil {
			c.Close()
			t.Fatal("the login succeeded without a majority")
		}
		if amqpErr := (*amqp091.Error)(nil); !errors.As(err, &amqpErr) || amqpErr.Code != 541 || !strings.Contains(amqpErr.Reason, "majority") || time.Since(dialedAt) > 8*time.Second {
			t.Errorf("got %v after %v, want a 541 about the missing majority within 8s", err, time.Since(dialedAt))
		}
	})
}

func TestLoginCacheSkipsInternalUsers(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.AuthBackends = []settings.AuthStep{{Authn: settings.AuthCache}}
		cfg.CachedLogins = settings.CachedLogins{Backend: settings.AuthStep{Authn: settings.AuthInternal}, TTL: time.Hour}
		n := nodetest.Start(t, cfg).AwaitReady()
		if code, body := n.HTTPCall("GET", "/api/whoami", "guest"); code != 200 {
			t.Fatal(code, string(body))
		}
		if _, err := n.Metadata.Administer(t.Context(), meta.UserDelete{Name: "guest"}); err != nil {
			t.Fatal(err)
		}
		if code, body := n.HTTPCall("GET", "/api/whoami", "guest"); code != 401 {
			t.Errorf("the deleted user got %d %s, want 401", code, body)
		}
	})
}
