package node

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"warren/cluster/port"
	"warren/management/api"
	"warren/management/managementtest"
)

// feedPassword is the password of the user copier; see requestAs.
const feedPassword = "copier-secret"

// ctl runs a command as the local CLI, and returns the status and the body.
func (r *testNode) ctl(verb string, args ...string) (int, string) {
	r.t.Helper()
	server, req := r.api(""), managementtest.Request(verb, args...)
	server.Prepare = func(req *http.Request) { req.Header.Set("Authorization", "Bearer "+r.controlSecret) }
	req.Seconds = 300
	got := server.Do(r.t, http.MethodPost, api.ControlPath, req)
	return got.StatusCode, string(got.Body)
}

func (r *testNode) mustCtl(verb string, args ...string) string {
	r.t.Helper()
	code, body := r.ctl(verb, args...)
	if code != http.StatusOK {
		r.t.Fatalf("%s on %s: %d %s", verb, r.cfg.Name, code, body)
	}
	return body
}

// startPrimary starts a node with the user copier, and the message "first" in the queue q.
func startPrimary(t *testing.T, cfg Config) *testNode {
	n := start(t, cfg).awaitReady()
	n.mustCtl("add_user", "copier", feedPassword)
	n.mustCtl("set_user_tags", "copier", "standby")
	ch := n.channel()
	declare(t, ch, "q")
	publish(t, ch, "q", "first")
	return n
}

func (r *testNode) feedURL() string {
	return strings.Replace(r.http, "//", "//copier:"+feedPassword+"@", 1)
}

// otherSiteConfig returns the configuration of another cluster in the node's network.
func (r *testNode) otherSiteConfig() Config {
	cfg := singleNodeConfig(r.t, "west")
	cfg.Network = r.cfg.Network
	return cfg
}

func (r *testNode) follow(url string) *testNode {
	r.t.Helper()
	r.awaitReady().mustCtl("standby follow", url)
	return r.awaitCopy()
}

// awaitCopy waits until a standby has all that its primary has now.
func (r *testNode) awaitCopy() *testNode {
	r.t.Helper()
	nowMs := time.Now().UnixMilli()
	await(r.t, r.cfg.Name+" to catch up", func() bool { return r.site.Status().PointMs > nowMs })
	return r
}

func TestPromotedStandbyServesThePrimarysMessages(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		east := startPrimary(t, singleNodeConfig(t, "east"))
		west := start(t, east.otherSiteConfig()).follow(east.feedURL())
		if code, body := west.ctl("standby promote"); code != http.StatusBadRequest || !strings.Contains(body, "--force") {
			t.Fatalf("promotion beside a running primary: %d %s", code, body)
		}
		east.stop()
		west.mustCtl("standby promote")
		if got := getBody(t, west.channel(), "q"); got != "first" {
			t.Errorf("got %q", got)
		}
	})
}

func TestHandoverReversesTheRoles(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		east := startPrimary(t, singleNodeConfig(t, "east"))
		west := start(t, east.otherSiteConfig()).follow(east.feedURL())
		east.mustCtl("standby handover")
		publish(t, west.awaitReady().channel(), "q", "second")
		west.mustCtl("standby handover")
		ch := east.awaitReady().channel()
		if got := getBody(t, ch, "q") + " " + getBody(t, ch, "q"); got != "first second" {
			t.Errorf("got %q", got)
		}
	})
}

func TestOnlyTheStandbyTagReadsTheFeedAndNothingElse(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		east := startPrimary(t, singleNodeConfig(t, "east"))
		for _, route := range []string{"GET /api/whoami", "GET /api/definitions", "POST " + api.ControlPath, "POST " + api.BackupPath} {
			method, path, _ := strings.Cut(route, " ")
			if code, _ := east.requestAs("copier", method, path, `{"verb":"standby status"}`); code != http.StatusUnauthorized {
				t.Errorf("%s: status %d", route, code)
			}
		}
		east.api("").Want(t, http.StatusUnauthorized, http.MethodPost, api.StandbyFeedPath, "")
		east.api("guest").Want(t, http.StatusUnauthorized, http.MethodPost, api.StandbyFeedPath, "")
		if refusals := east.mustCtl("why"); !strings.Contains(refusals, "requires the tag standby") {
			t.Errorf("the refusal is not recorded: %s", refusals)
		}
	})
}

func TestStandbyNeverShowsItsPassword(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		var shown logBuffer
		east := startPrimary(t, singleNodeConfig(t, "east"))
		cfg := east.otherSiteConfig()
		cfg.Audit = &shown
		log := slog.New(slog.NewTextHandler(&shown, &slog.HandlerOptions{Level: slog.LevelDebug}))
		west := startLogging(t, cfg, log, func(*Node) {}).follow(east.feedURL())
		east.mustCtl("change_password", "copier", "another")
		await(t, "the refusal to be reported", func() bool { return strings.Contains(west.site.Status().Problem, "401") })
		for _, line := range [][]string{
			{"standby follow", east.feedURL()}, {"standby follow", east.feedURL() + "%"}, {"standby handover", east.feedURL()},
			{"standby status"}, {"standby promote"}, {"status"}, {"doctor"}, {"list_changes"}, {"list_global_parameters"},
		} {
			_, body := west.ctl(line[0], line[1:]...)
			fmt.Fprintln(&shown, body)
		}
		shown.Write(west.api("guest").Must(t, http.MethodGet, "/api/definitions", nil))
		for line := range strings.Lines(shown.take()) {
			if strings.Contains(line, feedPassword) {
				t.Error(line)
			}
		}
	})
}

// dialCounter counts the connections that a node opens.
type dialCounter struct {
	port.Network
	dials atomic.Int64
}

func (d *dialCounter) Dial(ctx context.Context, address string) (net.Conn, error) {
	d.dials.Add(1)
	return d.Network.Dial(ctx, address)
}

func TestStandbyReusesItsConnections(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		east := startPrimary(t, singleNodeConfig(t, "east"))
		cfg, counter := east.otherSiteConfig(), &dialCounter{Network: east.cfg.Network}
		cfg.Network = counter
		west, ch := start(t, cfg).follow(east.feedURL()), east.channel()
		counter.dials.Store(0)
		const rounds = 40
		for range rounds {
			publish(t, ch, "q", strings.Repeat("x", 100<<10))
			west.awaitCopy()
		}
		if dials := counter.dials.Load(); dials > rounds/4 {
			t.Errorf("%d connections for %d rounds", dials, rounds)
		}
	})
}

func TestStandbyVerifiesThePrimaryAndLogsInByCertificate(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		east := startTLSNode(t)
		east.addUser("ann", "standby")
		cfg := east.otherSiteConfig()
		cfg.Links.FilesDir = filepath.Dir(east.ann.CertFile)
		west, url := start(t, cfg).awaitReady(), east.https+"?certfile=ann.pem&keyfile=ann.key"
		if _, body := west.ctl("standby follow", url); !strings.Contains(body, "unknown authority") || !strings.Contains(body, "the feed was refused") {
			t.Errorf("without the CA: %s", body)
		}
		west.follow(url + "&cacertfile=ca.pem")
	})
}
