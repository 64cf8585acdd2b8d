package management

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/internal/simtime"
	"warren/management/api"
	"warren/management/link"
	"warren/mq"
)

var metricsPaths = []string{"/metrics", "/metrics/per-object", "/metrics/detailed?family=queue_coarse_metrics", "/metrics/memory-breakdown"}

// basicAuthHeader returns the header for a user whose password equals the user name.
func basicAuthHeader(user string) []string {
	r := httptest.NewRequest("GET", "/", nil)
	r.SetBasicAuth(user, user)
	return []string{"Authorization", r.Header.Get("Authorization")}
}

func TestMetricsLoginRequiresMonitoringTag(t *testing.T) {
	for _, restrictions := range []api.Restrictions{{MetricsLogin: true, NoPasswords: true}, {ManagementMetricsLogin: true}} {
		b := newBrowser(t)
		b.node.HTTPRestrictions, b.node.Tags["clerk"] = restrictions, []string{"management"}
		for _, path := range metricsPaths {
			for user, want := range map[string]int{"": 401, "stranger": 401, "clerk": 401, "watch": 200, "guest": 200} {
				var header []string
				if user != "" {
					header = basicAuthHeader(user)
				}
				if w := b.request("GET", path, "", header...); w.Code != want || want == 401 && strings.Contains(w.Body.String(), "rabbitmq_") {
					t.Errorf("%+v: %s as %q = %d, want %d", restrictions, path, user, w.Code, want)
				}
			}
			w := httptest.NewRecorder()
			metricsHandler(newSource(b.node), "0.1.0", slog.New(slog.DiscardHandler)).ServeHTTP(w, httptest.NewRequest("GET", path, nil))
			if (w.Code == 401) != restrictions.MetricsLogin {
				t.Errorf("%+v: %s on the metrics port = %d", restrictions, path, w.Code)
			}
		}
		if w := b.request("GET", "/healthz", ""); w.Code != 200 {
			t.Errorf("%+v: GET /healthz = %d, want 200", restrictions, w.Code)
		}
	}
}

func TestPublicPortHidesMetricsAndStatus(t *testing.T) {
	h := markPublic(NewServer(newSource(newBrowser(t).node), "0.1.0", slog.New(slog.DiscardHandler)).handler)
	get := func(path string) *httptest.ResponseRecorder {
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", path, nil)
		r.RemoteAddr = localAddr // a sidecar
		h.ServeHTTP(w, r)
		return w
	}
	for _, path := range slices.Concat(metricsPaths, []string{
		"//metrics/per-object", "/api/../metrics/per-object", "/api/..//metrics", "/page/%2e%2e/metrics", "/%6detrics/per-object", "/api/warren/status",
	}) {
		w := get(path)
		if location := w.Header().Get("Location"); location != "" {
			w = get(location)
		}
		if w.Code != 404 && w.Code != 403 {
			t.Errorf("%s = %d %.80s, want 403 or 404", path, w.Code, w.Body)
		}
	}
	for path, want := range map[string]int{"/": 200, "/readyz": 200, "/api/queues": 401} {
		if w := get(path); w.Code != want {
			t.Errorf("%s = %d, want %d", path, w.Code, want)
		}
	}
}

func TestStatusRejectsProxiedRequests(t *testing.T) {
	for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Real-IP"} {
		if w := newBrowser(t).request("GET", "/api/warren/status", "", name, "192.0.2.1"); w.Code != 403 {
			t.Errorf("with header %s: status = %d, want 403", name, w.Code)
		}
	}
}

func TestSecureCookieOverHTTPS(t *testing.T) {
	for header, want := range map[[2]string]bool{
		{"X-Forwarded-Proto", "HTTPS, http"}: true, {"Forwarded", `for=192.0.2.1;Proto="https"`}: true,
		{"Origin", "https://example.com"}: true, {api.PageHeader, "https:"}: true,
		{"X-Forwarded-Proto", "http, https"}: false, {"Origin", "http://example.com"}: false, {api.PageHeader, "http:"}: false,
	} {
		cookies := newBrowser(t).request("POST", sessionPath, `{"username":"guest","password":"guest"}`, header[:]...).Result().Cookies()
		if len(cookies) != 1 || cookies[0].Secure != want {
			t.Errorf("%q: the cookies are %v, want one with Secure %t", header, cookies, want)
		}
	}
}

func TestPasswordLoginDisabled(t *testing.T) {
	for _, external := range []bool{false, true} {
		b := newBrowser(t)
		b.node.ExternalAuth, b.node.Tokens = external, map[string]mq.User{"guest": {Name: "guest", Tags: []string{"administrator"}}}
		if !external {
			b.node.Tokens = nil
		}
		b.login("guest")
		b.node.HTTPRestrictions.NoPasswords = true
		b.wantStatus(401, "an earlier session")
	}
	b, token := newBrowserWithToken(t)
	b.node.HTTPRestrictions.NoPasswords = true
	for name, w := range map[string]*httptest.ResponseRecorder{
		"the API":          b.request("GET", "/api/users", "", basicAuthHeader("guest")...),
		"a command":        b.request("POST", api.ControlPath, `{"verb":"list_users"}`, basicAuthHeader("guest")...),
		"a backup":         b.request("POST", api.BackupPath, `{}`, basicAuthHeader("guest")...),
		"the page's form":  b.request("POST", sessionPath, `{"username":"guest","password":"guest"}`),
		"RabbitMQ's login": b.request("POST", "/api/login", "username=guest&password=guest"),
	} {
		if w.Code != 401 || !strings.Contains(w.Body.String(), "disable_basic_auth") {
			t.Errorf("%s: response = %d %s, want 401 that names disable_basic_auth", name, w.Code, w.Body)
		}
	}
	b.wantMonitoringTag("with a token", "Authorization", "Bearer "+token)
}

func TestSessionTimeoutEndsActiveSession(t *testing.T) {
	for _, external := range []bool{false, true} {
		simtime.Test(t, func(t *testing.T) {
			b := newBrowser(t)
			if b.node.ExternalAuth = external; external {
				b.node.Tokens = map[string]mq.User{"guest": {Name: "guest", Tags: []string{"administrator"}}}
			}
			b.login("guest")
			b.node.HTTPRestrictions.SessionTimeout = 10 * time.Minute
			b.wantStatus(401, "a session from before the timeout was set")
			b.login("guest")
			for range 3 {
				time.Sleep(3 * time.Minute)
				b.wantStatus(200, "before the timeout")
			}
			time.Sleep(2 * time.Minute)
			b.wantStatus(401, "after the timeout")
		})
	}
}

func TestRestrictedChangesRejected(t *testing.T) {
	const policy = `"pattern":".*","definition":{"max-length":1}`
	for _, tt := range []struct {
		method, path, body string
		want               int
	}{
		{"PUT", "/api/operator-policies/%2F/p", "{" + policy + "}", 405},
		{"DELETE", "/api/operator-policies/%2F/p", "", 405},
		{"POST", "/api/definitions", `{"parameters":[{"component":"operator_policy","vhost":"/","name":"p","value":{` + policy + `}}]}`, 400},
		{"POST", "/api/queues/quorum/%2F/q/replicas/add", "{}", 405},
		{"DELETE", "/api/queues/quorum/replicas/on/n/shrink", "", 405},
		{"PUT", "/api/users/root", `{"tags":"","password":"x"}`, 400},
		{"DELETE", "/api/users/root", "", 400},
		{"POST", "/api/users/bulk-delete", `{"users":["root"]}`, 204},
		{"PUT", "/api/warren/users/root/password", `{"password":"x","keep_old":"1d"}`, 400},
		{"POST", "/api/definitions", `{"users":[{"name":"root","password":"x","tags":""}]}`, 400},
		{"POST", api.ControlPath, `{"verb":"set_user_tags","args":["root","management"]}`, 0},
		{"POST", api.ControlPath, `{"verb":"change_password","args":["root","x"]}`, 0},
	} {
		b := newBrowser(t)
		b.node.HTTPRestrictions = api.Restrictions{NoOperatorPolicyChanges: true, NoReplicaOperations: true}
		b.node.Apply(meta.UserPut{Name: "root", Tags: []string{"protected"}})
		w := b.request(tt.method, tt.path, tt.body, basicAuthHeader("guest")...)
		if tt.want != 0 && w.Code != tt.want || tt.want != 204 && tt.want != 405 && !strings.Contains(w.Body.String(), "warren ctl on a node") {
			t.Errorf("%s %s %s = %d %s, want %d", tt.method, tt.path, tt.body, w.Code, w.Body, tt.want)
		}
		if u := b.node.View().User("root"); u == nil || u.PasswordHash != "" || !slices.Equal(u.Tags, []string{"protected"}) {
			t.Errorf("%s %s %s has changed the user to %+v", tt.method, tt.path, tt.body, u)
		}
	}
}

func TestLocalCLIChangesProtectedUser(t *testing.T) {
	n := newBrowser(t).node
	n.Secret = "s"
	n.Apply(meta.UserPut{Name: "root", Tags: []string{"protected"}})
	mustRunCommand(t, n, "delete_user", "root")
	if n.View().User("root") != nil {
		t.Error("the user was not deleted")
	}
}

func TestUploadRequiresJSONExtension(t *testing.T) {
	b := newBrowser(t)
	b.node.HTTPRestrictions.JSONExtension = true
	for name, want := range map[string]int{"d.JSON": 204, "d.txt": 400, "": 400} {
		form := "--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"" + name + "\"\r\n\r\n{\"vhosts\":[]}\r\n--b--\r\n"
		if w := b.request("POST", "/api/definitions", form, append(basicAuthHeader("guest"), "Content-Type", "multipart/form-data; boundary=b")...); w.Code != want {
			t.Errorf("%q: %d %s, want %d", name, w.Code, w.Body, want)
		}
	}
}

func TestConfiguredResponseHeaders(t *testing.T) {
	b := newBrowser(t)
	b.node.HTTPRestrictions = api.Restrictions{HideAllow: true, Headers: map[string]string{"Content-Security-Policy": "img-src 'none'", "X-Frame-Options": "DENY"}}
	for path, policies := range map[string]int{"/": 2, "/api/whoami": 1, "/api/nothing": 1} { // the page keeps its own policy
		h := b.request("GET", path, "", append(basicAuthHeader("guest"), "Accept", "text/html")...).Result().Header
		if values := h.Values("Content-Security-Policy"); len(values) != policies || values[0] != "img-src 'none'" || h.Get("X-Frame-Options") != "DENY" || h["Allow"] != nil {
			t.Errorf("%s has unexpected headers: %v", path, h)
		}
	}
	if w := b.request("PUT", "/api/whoami", ""); w.Code != http.StatusMethodNotAllowed || w.Result().Header.Get("Allow") == "" {
		t.Errorf("PUT /api/whoami = %d with headers %v, want 405 with an Allow header", w.Code, w.Header())
	}
}

func TestManagementPortNamesNothingInMetricsWithoutALogin(t *testing.T) {
	b := newBrowser(t)
	b.node.Links.All = []api.LinkStatus{{ID: api.LinkID{Kind: link.Shovel, VHost: "tenant", Name: "s"}}}

	for _, perObject := range []bool{false, true} {
		b.node.HTTPRestrictions = api.Restrictions{MetricNamesLogin: true, PerObjectMetrics: perObject}
		for i, want := range []int{200, 401, 401, 200} {
			w := b.request("GET", metricsPaths[i], "")
			if w.Code != want || strings.Contains(w.Body.String(), "vhost=") {
				t.Errorf("%s without a login = %d, want %d and no vhost", metricsPaths[i], w.Code, want)
			}
		}

		if w := b.request("GET", "/metrics", "", basicAuthHeader("nobody")...); w.Code != 200 || strings.Contains(w.Body.String(), "vhost=") {
			t.Errorf("/metrics with a failed login = %d, want 200 and no vhost", w.Code)
		}
		if w := b.request("GET", "/metrics", "", basicAuthHeader("watch")...); !strings.Contains(w.Body.String(), `vhost="tenant"`) {
			t.Errorf("/metrics with a login = %d, and lacks the link", w.Code)
		}
	}
}
