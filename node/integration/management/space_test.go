package management

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/node"
	"warren/node/nodetest"
)

func publishBytes(t *testing.T, ch *amqp091.Channel, exchange, key string, kib int) {
	t.Helper()
	p := amqp091.Publishing{Body: make([]byte, kib<<10), Headers: amqp091.Table{"x-delay": int32(3_600_000)}}
	nodetest.MustSucceed(t, ch.Publish(exchange, key, false, false, p))
}

// addTenant creates the vhost "shop" with the queues "cart" and "secret". The user ann sees both, and bob only the first.
func addTenant(n *nodetest.Node) *amqp091.Channel {
	t, admin := n.T, n.API("guest")
	n.ExpectCtl("", "add_vhost", "shop")
	for user, access := range map[string][2]string{"ann": {"management", ".*"}, "bob": {"restricted-management", "^cart$"}} {
		admin.Do(t, http.MethodPut, "/api/users/"+user, map[string]any{"password": user, "tags": access[0]})
		admin.Do(t, http.MethodPut, "/api/permissions/shop/"+user, map[string]any{"configure": access[1], "write": access[1], "read": access[1]})
	}
	admin.Do(t, http.MethodPut, "/api/permissions/shop/guest", map[string]any{"configure": ".*", "write": ".*", "read": ".*"})

	conn, err := n.ConnectAs("ann:ann", "shop")
	nodetest.MustSucceed(t, err)
	t.Cleanup(func() { conn.CloseDeadline(time.Now().Add(time.Second)) })
	ch, err := conn.Channel()
	nodetest.MustSucceed(t, err)
	nodetest.Declare(t, ch, "cart")
	nodetest.Declare(t, ch, "secret")
	return ch
}

func overviewSpace(n *nodetest.Node, user string) api.Space {
	n.T.Helper()
	var overview struct{ Space api.Space }
	_, body := n.HTTPCall(http.MethodGet, "/api/overview", user)
	nodetest.MustSucceed(n.T, json.Unmarshal(body, &overview))
	return overview.Space
}

// summarizeSpace lists the queues and vhosts with their KiB.
func summarizeSpace(s api.Space) (items []string) {
	for _, q := range s.Queues {
		items = append(items, fmt.Sprint(q.Kind, " ", q.Name, " ", q.Bytes>>10))
	}
	for _, h := range s.VHosts {
		items = append(items, fmt.Sprint("vhost ", h.Name, " ", h.Bytes>>10))
	}
	return items
}

// wantTexts checks the response to a GET request. A text that begins with "!" must be absent.
func wantTexts(n *nodetest.Node, user, path string, texts ...string) {
	n.T.Helper()
	_, body := n.HTTPCall(http.MethodGet, path, user)
	for _, text := range texts {
		if part, absent := strings.CutPrefix(text, "!"); strings.Contains(string(body), part) == absent {
			n.T.Errorf("%s for %s: want %q in %s", path, user, text, body)
		}
	}
}

func TestOverviewListsTheLargestOfEachKindOnce(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes, _ := nodetest.StartThreeVoters(t, 2)
		shop, ch := addTenant(nodes[0]), nodes[1].Channel()
		nodetest.DeclareWithArgs(t, ch, "events", amqp091.Table{"x-queue-type": "stream"})
		_, err := ch.QueueDeclare("private", false, false, true, false, nil)
		nodetest.MustSucceed(t, err)
		nodetest.MustSucceed(t, ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "direct"}))

		publishBytes(t, ch, "", "events", 50)
		publishBytes(t, ch, "", "private", 40)
		publishBytes(t, ch, "later", "", 30)
		publishBytes(t, shop, "", "secret", 20)
		publishBytes(t, shop, "", "cart", 10)
		nodetest.PassTime(t, 5*time.Second)

		for user, want := range map[string][]string{
			"guest": {"stream events 50", "transient private 40", "delayed later 30", "queue secret 20", "queue cart 10", "vhost / 120", "vhost shop 30"},
			"ann":   {"queue secret 20", "queue cart 10", "vhost shop 30"},
			"bob":   {"queue cart 10"},
		} {
			space := overviewSpace(nodes[2], user)
			if got := summarizeSpace(space); !slices.Equal(got, want) || (len(space.Disks) == 3) != (user == "guest") {
				t.Errorf("%s sees %q and %d disks, want %q", user, got, len(space.Disks), want)
			}
		}
	})
}

// startWithHeadroom starts a node whose disk has as many bytes above its limit as the result says.
func startWithHeadroom(t *testing.T) (*nodetest.Node, *atomic.Int64) {
	const limit = 100 << 20
	headroom := new(atomic.Int64)
	headroom.Store(1 << 30)
	cfg := nodetest.SingleNodeConfig(t, "one")
	cfg.DiskFreeLimitBytes = limit
	cfg.Tuning.DiskSpace = func() (free, size uint64) { return uint64(limit + headroom.Load()), 2 << 30 }
	return nodetest.StartWith(t, cfg, func(p *node.Parts) { p.Disk.Unwritten = nil }).AwaitReady(), headroom
}

func TestFillingDiskNamesItsCause(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n, headroom := startWithHeadroom(t)
		addTenant(n)
		ch := n.Channel()
		nodetest.Declare(t, ch, "forgotten")
		for range 100 {
			publishBytes(t, ch, "", "forgotten", 100)
			nodetest.PassTime(t, time.Second)
		}
		if left := overviewSpace(n, "guest").Disks[0].SecondsLeft; left == nil || *left < 9000 || *left > 12000 {
			t.Errorf("1 GiB does not last about 10 500 s at 100 KiB/s: %+v", overviewSpace(n, "guest").Disks)
		}
		wantTexts(n, "guest", "/api/warren/findings", "!disk_filling")

		headroom.Store(3 << 20)
		nodetest.PassTime(t, 3*time.Second)
		wantTexts(n, "guest", "/api/warren/findings", "disk_filling", "Largest queues: forgotten (vhost /, 9.8 MiB)", "that lasts", "!queue_blocked")

		headroom.Store(100 << 10)
		nodetest.PassTime(t, 30*time.Second)
		wantTexts(n, "guest", "/api/warren/findings", "Publishes to forgotten wait")
		wantTexts(n, "guest", "/api/warren/timeline", "queue_blocked")
		wantTexts(n, "guest", "/api/queues/%2F/forgotten", `"blocked":"disk"`)
		n.ExpectCtl("disk", "list_queues", "name", "blocked")
		if got := nodetest.SumMetric(t, []*nodetest.Node{n}, "/metrics", "warren_blocked_queues"); got != 1 {
			t.Errorf("warren_blocked_queues = %d, want 1", got)
		}
		wantTexts(n, "ann", "/api/warren/findings", "!forgotten")

		headroom.Store(-1 << 20)
		nodetest.PassTime(t, 3*time.Second)
		wantTexts(n, "guest", "/api/warren/findings", "disk_alarm", "Largest queues: forgotten (vhost /, 9.8 MiB). Largest vhosts: / (9.8 MiB).")
		wantTexts(n, "guest", "/api/warren/timeline", "largest queues: forgotten")
		if out, err := n.RunCtl("status", map[string]string{"queues": "10"}); err != nil || !strings.Contains(out, "LARGEST QUEUES") {
			t.Errorf("status = %q, %v; want the largest queues", out, err)
		}
		wantTexts(n, "ann", "/api/warren/findings", "disk_alarm", "!forgotten")
		wantTexts(n, "ann", "/api/warren/timeline", `"alarm"`, "!forgotten")
		if text := n.Status().Members[0].Alarm; strings.Contains(text, "forgotten") {
			t.Errorf("the alarm's text for clients names a queue: %s", text)
		}
	})
}

func TestALastingBlockFailsOnlyTheAlarmCheckOfTheCluster(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n, headroom := startWithHeadroom(t)
		nodetest.DeclareFilledQueue(t, n.Channel(), "forgotten", nil, 100, 10<<10)
		wantStatus := func(path string, want int) {
			t.Helper()
			if got := n.API("guest").Do(t, http.MethodGet, path, nil); got.StatusCode != want {
				t.Errorf("%s: status %d, want %d: %s", path, got.StatusCode, want, got.Body)
			}
		}

		headroom.Store(50 << 10)
		nodetest.Await(t, "the block", func() bool { return len(n.Broker.BlockedQueues()) == 1 })
		wantStatus("/api/health/checks/alarms", http.StatusOK)

		nodetest.PassTime(t, 10*time.Second)
		wantStatus("/api/health/checks/alarms", http.StatusServiceUnavailable)
		wantStatus("/api/health/checks/local-alarms", http.StatusOK)
		wantStatus("/readyz", http.StatusOK)

		headroom.Store(1 << 30)
		nodetest.PassTime(t, 3*time.Second)
		wantStatus("/api/health/checks/alarms", http.StatusOK)
	})
}

func TestQuotaIsReportedToThoseWhoMaySeeIt(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		shop := addTenant(n)
		n.API("guest").Do(t, http.MethodPut, "/api/vhost-limits/shop/max-bytes", map[string]any{"value": 100 << 10})

		publishBytes(t, shop, "", "secret", 90)
		nodetest.PassTime(t, 3*time.Second)
		wantTexts(n, "ann", "/api/warren/findings", "holds 90 KiB of its quota of 100 KiB", "Largest queues: secret")
		wantTexts(n, "ann", "/api/vhost-limits", `"used_bytes":92`)
		wantTexts(n, "bob", "/api/warren/findings", "!quota_near", "!secret")
		wantTexts(n, "bob", "/api/vhost-limits", "max-bytes", "!used_bytes")

		publishBytes(t, shop, "", "cart", 20)
		nodetest.PassTime(t, 30*time.Second)
		wantTexts(n, "bob", "/api/warren/findings", "quota_reached", "!secret")
		wantTexts(n, "bob", "/api/queues/shop/cart", `"blocked":"quota"`)
		wantTexts(n, "ann", "/api/warren/timeline", "quota_reached")

		n.API("guest").Do(t, http.MethodDelete, "/api/queues/shop/secret/contents", nil)
		nodetest.PassTime(t, 3*time.Second)
		wantTexts(n, "ann", "/api/warren/findings", "!quota_")
		wantTexts(n, "ann", "/api/queues/shop/cart", `!"blocked"`)
	})
}
