package durability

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
	"warren/node"
	"warren/node/nodetest"
	"warren/node/settings"
)

// feedPassword is the password of the user copier; see RequestAs.
const feedPassword = "copier-secret"

// ctl runs a command as the local CLI, and returns the status and the body.
func ctl(r *nodetest.Node, verb string, args ...string) (int, string) {
	r.T.Helper()
	server, req := r.API(""), managementtest.Request(verb, args...)
	server.Prepare = func(req *http.Request) { req.Header.Set("Authorization", "Bearer "+r.Source.ControlSecret()) }
	req.Seconds = 300
	got := server.Do(r.T, http.MethodPost, api.ControlPath, req)
	return got.StatusCode, string(got.Body)
}

func mustCtl(r *nodetest.Node, verb string, args ...string) string {
	r.T.Helper()
	code, body := ctl(r, verb, args...)
	if code != http.StatusOK {
		r.T.Fatalf("%s on %s: %d %s", verb, r.Config.Name, code, body)
	}
	return body
}

// startPrimary starts a node with the user copier, and the message "first" in the queue q.
func startPrimary(t *testing.T, cfg settings.Config) *nodetest.Node {
	n := nodetest.Start(t, cfg).AwaitReady()
	mustCtl(n, "add_user", "copier", feedPassword)
	mustCtl(n, "set_user_tags", "copier", "standby")
	ch := n.Channel()
	nodetest.Declare(t, ch, "q")
	nodetest.Publish(t, ch, "q", "first")
	return n
}

func feedURL(r *nodetest.Node) string {
	return strings.Replace(r.HTTP, "//", "//copier:"+feedPassword+"@", 1)
}

// otherSiteConfig returns the configuration of another cluster in the node's network.
func otherSiteConfig(r *nodetest.Node) settings.Config {
	cfg := nodetest.SingleNodeConfig(r.T, "west")
	cfg.Network = r.Config.Network
	return cfg
}

func follow(r *nodetest.Node, url string) *nodetest.Node {
	r.T.Helper()
	mustCtl(r.AwaitReady(), "standby follow", url)
	return awaitCopy(r)
}

// awaitCopy waits until a standby has all that its primary has now.
func awaitCopy(r *nodetest.Node) *nodetest.Node {
	r.T.Helper()
	nowMs := time.Now().UnixMilli()
	nodetest.Await(r.T, r.Config.Name+" to catch up", func() bool { return r.Site.Status().PointMs > nowMs })
	return r
}

func TestPromotedStandbyServesThePrimarysMessages(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east := startPrimary(t, nodetest.SingleNodeConfig(t, "east"))
		west := follow(nodetest.Start(t, otherSiteConfig(east)), feedURL(east))
		if code, body := ctl(west, "standby promote"); code != http.StatusBadRequest || !strings.Contains(body, "--force") {
			t.Fatalf("promotion beside a running primary: %d %s", code, body)
		}
		east.Stop()
		mustCtl(west, "standby promote")
		if got := nodetest.GetBody(t, west.Channel(), "q"); got != "first" {
			t.Errorf("got %q", got)
		}
	})
}

func TestRebuiltPrimaryAndPromotedStandbyReportEachOther(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east := startPrimary(t, nodetest.SingleNodeConfig(t, "east"))
		west := follow(nodetest.Start(t, otherSiteConfig(east)), feedURL(east))
		east.Stop()
		mustCtl(west, "standby promote")
		cfg := otherSiteConfig(east)
		cfg.Name, cfg.HTTPListen = "rebuilt", strings.TrimPrefix(east.HTTP, "http://")
		for _, n := range []*nodetest.Node{startPrimary(t, cfg), west} {
			nodetest.Await(t, n.Config.Name+" to report it", func() bool { return len(n.Site.Status().OtherPrimaries) == 1 })
		}
	})
}

func TestHandoverReversesTheRoles(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east := startPrimary(t, nodetest.SingleNodeConfig(t, "east"))
		west := follow(nodetest.Start(t, otherSiteConfig(east)), feedURL(east))
		mustCtl(east, "standby handover")
		nodetest.Publish(t, west.AwaitReady().Channel(), "q", "second")
		mustCtl(west, "standby handover")
		ch := east.AwaitReady().Channel()
		if got := nodetest.GetBody(t, ch, "q") + " " + nodetest.GetBody(t, ch, "q"); got != "first second" {
			t.Errorf("got %q", got)
		}
	})
}

func TestOnlyTheStandbyTagReadsTheFeedAndNothingElse(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east := startPrimary(t, nodetest.SingleNodeConfig(t, "east"))
		for _, route := range []string{"GET /api/whoami", "GET /api/definitions", "POST " + api.ControlPath, "POST " + api.BackupPath} {
			method, path, _ := strings.Cut(route, " ")
			if code, _ := east.RequestAs("copier", method, path, `{"verb":"standby status"}`); code != http.StatusUnauthorized {
				t.Errorf("%s: status %d", route, code)
			}
		}
		east.API("").Want(t, http.StatusUnauthorized, http.MethodPost, api.StandbyFeedPath, "")
		east.API("guest").Want(t, http.StatusUnauthorized, http.MethodPost, api.StandbyFeedPath, "")
		if refusals := mustCtl(east, "why"); !strings.Contains(refusals, "requires the tag standby") {
			t.Errorf("the refusal is not recorded: %s", refusals)
		}
	})
}

func TestStandbyNeverShowsItsPassword(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		var shown nodetest.LogBuffer
		east := startPrimary(t, nodetest.SingleNodeConfig(t, "east"))
		cfg := otherSiteConfig(east)
		cfg.Audit = &shown
		log := slog.New(slog.NewTextHandler(&shown, &slog.HandlerOptions{Level: slog.LevelDebug}))
		west := follow(nodetest.StartLogging(t, cfg, log, func(*node.Parts) {}), feedURL(east))
		mustCtl(east, "change_password", "copier", "another")
		nodetest.Await(t, "the refusal to be reported", func() bool { return strings.Contains(west.Site.Status().Problem, "401") })
		for _, line := range [][]string{
			{"standby follow", feedURL(east)}, {"standby follow", feedURL(east) + "%"}, {"standby handover", feedURL(east)},
			{"standby status"}, {"standby promote"}, {"status"}, {"doctor"}, {"list_changes"}, {"list_global_parameters"},
		} {
			_, body := ctl(west, line[0], line[1:]...)
			fmt.Fprintln(&shown, body)
		}
		shown.Write(west.API("guest").Must(t, http.MethodGet, "/api/definitions", nil))
		for line := range strings.Lines(shown.Take()) {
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
	nodetest.RunSimulated(t, func(t *testing.T) {
		east := startPrimary(t, nodetest.SingleNodeConfig(t, "east"))
		cfg, counter := otherSiteConfig(east), &dialCounter{Network: east.Config.Network}
		cfg.Network = counter
		west, ch := follow(nodetest.Start(t, cfg), feedURL(east)), east.Channel()
		counter.dials.Store(0)
		const rounds = 40
		for range rounds {
			nodetest.Publish(t, ch, "q", strings.Repeat("x", 100<<10))
			awaitCopy(west)
		}
		if dials := counter.dials.Load(); dials > rounds/4 {
			t.Errorf("%d connections for %d rounds", dials, rounds)
		}
	})
}

func TestStandbyVerifiesThePrimaryAndLogsInByCertificate(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east := nodetest.StartTLSNode(t)
		east.AddUser("ann", "standby")
		cfg := otherSiteConfig(east.Node)
		cfg.Links.FilesDir = filepath.Dir(east.Ann.CertFile)
		west, url := nodetest.Start(t, cfg).AwaitReady(), east.HTTPS+"?certfile=ann.pem&keyfile=ann.key"
		if _, body := ctl(west, "standby follow", url); !strings.Contains(body, "unknown authority") || !strings.Contains(body, "the feed was refused") {
			t.Errorf("without the CA: %s", body)
		}
		follow(west, url+"&cacertfile=ca.pem")
	})
}
