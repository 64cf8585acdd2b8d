package durability

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqpclient "warren/amqp/client"
	"warren/amqp/v10/v10test"
	v10wire "warren/amqp/v10/wire"
	mqttwire "warren/frontend/mqtt/wire"
	streamwire "warren/frontend/stream/wire"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
	"warren/node"
	"warren/node/listener"
	"warren/node/nodetest"
)

func TestStandbyRefusesEveryProtocolAsUnavailable(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		const reason, anyPort = "this cluster is a standby", "127.0.0.1:0"
		east := startPrimary(t, nodetest.SingleNodeConfig(t, "east"))
		cfg := otherSiteConfig(east)
		cfg.MQTT.Listen, cfg.STOMP.Listen, cfg.Stream.Listen = anyPort, anyPort, anyPort
		west := follow(nodetest.Start(t, cfg), feedURL(east))
		dial := func(use listener.Use) net.Conn {
			nc, err := west.DialTCP("tcp", west.PortAddress(use, 0))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { nc.Close() })
			return nc
		}
		if _, err := amqpclient.Open(t.Context(), dial(listener.AMQP), amqpclient.Config{User: "guest", Password: "guest", VHost: "/"}); !strings.Contains(fmt.Sprint(err), reason) {
			t.Errorf("AMQP 0-9-1: %v", err)
		}
		_, err := west.ConnectAMQP10("", v10test.Login{User: "guest", Password: "guest"})
		if !errors.Is(err, v10test.SASLError(v10wire.SASLSysTemp)) {
			t.Errorf("AMQP 1.0: %v", err)
		}
		stomp := dial(listener.STOMP)
		fmt.Fprint(stomp, "CONNECT\nlogin:guest\npasscode:guest\n\n\x00")
		if frame, _ := io.ReadAll(stomp); !strings.Contains(string(frame), reason) {
			t.Errorf("STOMP: %q", frame)
		}
		if _, code := nodetest.TryMQTT(t, dial(listener.MQTT), nodetest.PersistentConnect("device", "guest", "guest")); code != mqttwire.ServerUnavailable {
			t.Errorf("MQTT: %v", code)
		}
		if _, err := streamwire.Connect(dial(listener.Stream), "guest", "guest", "/"); !strings.Contains(fmt.Sprint(err), fmt.Sprint(streamwire.InternalError)) {
			t.Errorf("stream protocol: %v", err)
		}
	})
}

func TestUserThatIsNotCopiedYetGetsTheStandbysReason(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		west := nodetest.Start(t, nodetest.SingleNodeConfig(t, "west")).AwaitReady()
		if _, err := west.Broker.Propose(t.Context(), meta.SiteChange{Role: meta.SiteStandby}); err != nil {
			t.Fatal(err)
		}
		_, err := west.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "app", Password: "app"})
		if !strings.Contains(fmt.Sprint(err), "this cluster is a standby") {
			t.Errorf("got %v", err)
		}
	})
}

func TestStandbyRefusesChangesWithTheReason(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east := startPrimary(t, nodetest.SingleNodeConfig(t, "east"))
		west := follow(nodetest.Start(t, otherSiteConfig(east)), feedURL(east))
		reason := west.Broker.View().PassiveError().Text
		check := func(what, body string) {
			var refusal struct{ Reason string }
			if err := json.Unmarshal([]byte(body), &refusal); err != nil || refusal.Reason != reason {
				t.Errorf("%s: %s", what, body)
			}
		}
		for _, route := range []string{
			"POST exchanges/%2F/amq.default/publish", "POST queues/%2F/q/get", "DELETE queues/%2F/q/contents", "PUT queues/%2F/new",
			"POST warren/queues/%2F/q/moves", "POST warren/restore", "POST warren/migration/start", "POST definitions",
			"POST warren/trash/1/undo", "DELETE warren/trash", "PUT warren/trash/retention", "POST warren/queues/%2F/q/replay",
			"POST warren/queues/%2F/q/change", "POST warren/queues/%2F/q/finish-change",
		} {
			method, path, _ := strings.Cut(route, " ")
			check(route, string(west.API("guest").Do(t, method, "/api/"+path, "{}").Body))
		}
		for _, verb := range []string{
			"purge_queue", "delete_queue", "move_messages", "move_queue", "pause_queue", "delete_mqtt_session", "add_vhost",
			"undo", "replay", "empty_trash", "set_trash_retention", "change_queue",
		} {
			_, body := ctl(west, verb, "q")
			check(verb, body)
		}
	})
}

func TestStandbyListsTheTrashOfItsPrimary(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east := startPrimary(t, nodetest.SingleNodeConfig(t, "east"))
		west := follow(nodetest.Start(t, otherSiteConfig(east)), feedURL(east))

		mustCtl(east, "purge_queue", "q")
		if rows := nodetest.ListRows(t, awaitCopy(west), "list_trash"); len(rows) != 1 || rows[0]["what"] != "purge" {
			t.Errorf("the standby's trash is %v", rows)
		}

		mustCtl(east, "empty_trash")
		if rows := nodetest.ListRows(t, awaitCopy(west), "list_trash"); len(rows) != 0 {
			t.Errorf("after the erasure, the standby's trash is %v", rows)
		}
	})
}

func TestOperatorsCanReadAndMaintainAStandby(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east := startPrimary(t, nodetest.SingleNodeConfig(t, "east"))
		west := follow(nodetest.Start(t, otherSiteConfig(east)), feedURL(east))
		login := west.API("").Do(t, http.MethodPost, "/api/warren/session", `{"username":"guest","password":"guest"}`)
		mustCtl(east, "add_vhost", "later")
		browser := awaitCopy(west).API("")
		browser.Prepare = func(r *http.Request) {
			for _, c := range login.Cookies() {
				r.AddCookie(c)
			}
		}
		for path, method := range map[string]string{"/api/warren/queues/%2F/q/messages": http.MethodGet, api.BackupPath + "?rate=0": http.MethodPost} {
			if body := browser.Must(t, method, path, nil); !strings.Contains(string(body), "first") {
				t.Errorf("%s lacks the message: %q", path, body)
			}
		}
		for _, line := range []string{
			"list_messages q", "peek q 1", "list_queues name messages", "list_mqtt_sessions", "list_retained_messages", "export_definitions", "authenticate_user guest guest",
			"check_if_node_is_quorum_critical", "drain", "revive", "hold_feature_level", "release_feature_level",
		} {
			words := strings.Fields(line)
			if code, body := ctl(west, words[0], words[1:]...); code != http.StatusOK {
				t.Errorf("%s: %s", line, body)
			}
		}
	})
}

func TestStandbyIsStartedButNotReady(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east := startPrimary(t, nodetest.SingleNodeConfig(t, "east"))
		west := follow(nodetest.Start(t, otherSiteConfig(east)), feedURL(east))
		for path, status := range map[string]int{
			"/readyz": 503, "/api/health/checks/is-in-service": 503, "/api/health/checks/ready-to-serve-clients": 503, "/api/aliveness-test/%2F": 503,
			"/api/health/checks/protocol-listener/amqp": 503, "/api/health/checks/protocol-listener/http": 200,
			"/readyz?standby=ok": 200, "/api/health/checks/metadata-store/initialized": 200, "/api/health/checks/node-is-quorum-critical": 200,
		} {
			west.API("guest").Want(t, status, http.MethodGet, path, nil)
		}
		mustCtl(west, "stop_app")
		west.API("").Want(t, http.StatusServiceUnavailable, http.MethodGet, "/readyz?standby=ok", nil)
	})
}

func TestStandbyPostponesItsTasksUntilPromoted(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east := startPrimary(t, nodetest.SingleNodeConfig(t, "east"))
		mustCtl(east, "set_parameter", "shovel", "s", `{"src-uri":"amqp://","src-queue":"in","dest-uri":"amqp://","dest-queue":"out"}`)
		cfg := otherSiteConfig(east)
		cfg.Standby.Follow, cfg.Events, cfg.LoadDefinitions = feedURL(east), true, filepath.Join(t.TempDir(), "definitions.json")
		if err := os.WriteFile(cfg.LoadDefinitions, []byte(`{"vhosts":[{"name":"imported"}]}`), 0o600); err != nil {
			t.Fatal(err)
		}
		var logged nodetest.LogBuffer
		west := awaitCopy(nodetest.StartLogging(t, cfg, slog.New(slog.NewTextHandler(&logged, nil)), func(*node.Parts) {}))
		<-time.After(10 * time.Second)
		logged.Take()
		<-time.After(time.Minute)
		if text := logged.Take(); text != "" || !west.Links.Idle() {
			t.Errorf("links are idle: %t; the standby logged:\n%s", west.Links.Idle(), text)
		}
		east.Stop()
		mustCtl(west, "standby promote")
		nodetest.Await(t, "the import", func() bool { return west.Broker.View().VHost("imported") != nil })
		nodetest.Await(t, "the event exchange", func() bool { return west.Broker.View().Exchange("/", meta.EventExchange) != nil })
		nodetest.Await(t, "the shovel", func() bool { return strings.Contains(mustCtl(west, "shovel_status"), api.LinkRunning) })
	})
}

func TestClusterCreatedAsStandbyServesOnlyAfterPromotion(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east := startPrimary(t, nodetest.SingleNodeConfig(t, "east"))
		mustCtl(east, "set_user_tags", "copier")
		cfg := otherSiteConfig(east)
		cfg.Standby.Follow, cfg.ClusterListen = feedURL(east), "127.0.0.1:25672"
		west := nodetest.Start(t, cfg)
		nodetest.Await(t, "the refusal to be the reason", func() bool { return strings.Contains(fmt.Sprint(west.Reporter.Ready()), "tag standby") })
		west.API("guest").Want(t, http.StatusServiceUnavailable, http.MethodPut, "/api/queues/%2F/early", "{}")
		if west.Serving.Load() {
			t.Error("the node accepts clients")
		}
		mustCtl(east, "set_user_tags", "copier", "standby")
		awaitCopy(west)
		east.Stop()
		mustCtl(west, "standby promote")
		west.Stop()
		if got := nodetest.GetBody(t, nodetest.Start(t, cfg).AwaitReady().Channel(), "q"); got != "first" {
			t.Errorf("got %q after a restart with the key", got)
		}
	})
}

func TestFollowKeyDoesNotAffectExistingCluster(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east := startPrimary(t, nodetest.SingleNodeConfig(t, "east"))
		cfg := otherSiteConfig(east)
		cfg.ClusterListen = "127.0.0.1:25672"
		nodetest.Start(t, cfg).AwaitReady().Stop()
		cfg.Standby.Follow = feedURL(east)
		if st := nodetest.Start(t, cfg).AwaitReady().Site.Summary(); st != nil {
			t.Errorf("got %+v", st)
		}
	})
}
