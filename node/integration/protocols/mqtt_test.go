package protocols

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gobwas/ws"
	"github.com/gobwas/ws/wsutil"

	"warren/frontend/mqtt/mqtttest"
	"warren/frontend/mqtt/wire"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/management/api"
	"warren/node/listener"
	"warren/node/nodetest"
	"warren/node/settings"
)

func TestMQTTOverTLSAndWebSocket(t *testing.T) {
	t.Parallel()
	n := nodetest.StartTLSNodeWith(t, func(c *settings.Config) {
		c.MQTT.TLSListen, c.MQTT.CertificateLogin, c.WebMQTT.Listen, c.WebMQTT.TLS = "127.0.0.1:0", true, "127.0.0.1:0", c.AMQPTLS
	})
	n.AddUser("ann")
	secure, err := tls.Dial("tcp", n.PortAddress(listener.MQTT, 0), n.ClientConfig(n.Ann))
	if err != nil {
		t.Fatal(err)
	}
	defer secure.Close()
	nodetest.MustConnectMQTT(t, secure, &wire.Connect{ClientID: "secure"})
	for i, c := range []struct{ url, subprotocol string }{
		{"ws://" + n.PortAddress(listener.WebMQTT, 0) + "/ws", "mqtt"}, {"wss://" + n.PortAddress(listener.WebMQTT, 1) + "/mqtt", "mqttv3.1"},
	} {
		socket := dialWebSocket(t, n, c.url, c.subprotocol).(*webSocketClient)
		client := nodetest.MustConnectMQTT(t, socket, &wire.Connect{ClientID: fmt.Sprint("web", i)})
		ping := wire.Append(nil, wire.V5, &wire.Pingreq{})
		_, _ = socket.Write(append(ping, ping[0])) // a message with one packet and a half
		_, _ = socket.Write(ping[1:])
		for range 2 {
			if _, err := mqtttest.Expect[*wire.Pingresp](client); err != nil {
				t.Fatalf("%s: %v", c.url, err)
			}
		}
	}
	wantRows(t, n.Node, api.Request{Verb: "list_mqtt_connections"}, "client_id user protocol",
		"secure ann MQTT 5-0", "web0 guest Web MQTT 5-0", "web1 guest Web MQTT 5-0")
	n.API("guest").Want(t, 200, "GET", "/api/health/checks/protocol-listener/web-mqtt", nil)

	socket := dialWebSocket(t, n, "ws://"+n.PortAddress(listener.WebMQTT, 0)+"/ws", "mqtt").(*webSocketClient)
	_ = socket.SetDeadline(time.Now().Add(nodetest.WaitTimeout))
	_ = wsutil.WriteClientText(socket.Conn, wire.Append(nil, wire.V311, &wire.Connect{Version: wire.V311, ClientID: "text"}))
	if _, err := io.ReadAll(socket); err == nil || !strings.Contains(err.Error(), fmt.Sprint(ws.StatusUnsupportedData)) {
		t.Errorf("after a text message: got %v, want the status %d", err, ws.StatusUnsupportedData)
	}
}

func TestRemoteAnonymousMQTTClientsNeedTheirOwnKey(t *testing.T) {
	for allowed, want := range map[bool]wire.Reason{false: wire.NotAuthorized, true: wire.Success} {
		nodetest.RunSimulated(t, func(t *testing.T) {
			cfg := nodetest.SingleNodeConfig(t, "one")
			cfg.LoopbackUsers, cfg.Anonymous.Enabled = nil, true
			cfg.MQTT.Listen, cfg.MQTT.ProxyProtocol, cfg.MQTT.AllowRemoteAnonymous = "127.0.0.1:0", true, allowed
			n := nodetest.Start(t, cfg).AwaitReady()
			dialRemotely := func() net.Conn {
				nc := n.DialMQTT()
				_, _ = io.WriteString(nc, remoteProxyHeader)
				return nc
			}
			nodetest.MustConnectMQTT(t, dialRemotely(), &wire.Connect{ClientID: "known", User: "guest", Password: "guest"})
			if _, got := nodetest.TryMQTT(t, dialRemotely(), &wire.Connect{ClientID: "anonymous"}); got != want {
				t.Errorf("with AllowRemoteAnonymous = %t: got %v, want %v", allowed, got, want)
			}
		})
	}
}

func TestNodeStartsWithoutOptionalMQTTPort(t *testing.T) {
	t.Parallel()
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	cfg := nodetest.SingleNodeConfig(t, "one")
	cfg.MQTT.Listen, cfg.MQTT.Optional = other.Addr().String(), true
	cfg.Reread = func() (settings.Config, error) { return cfg, nil }
	n := nodetest.Start(t, cfg).AwaitReady()
	if ports := n.Ports.For(listener.MQTT); len(ports) > 0 {
		t.Errorf("the node has %d MQTT ports, want none", len(ports))
	}
	if err := n.ApplyPlugins(); err != nil {
		t.Errorf("the closed port prevents changes to other plugins: %v", err)
	}
}

func TestAddedMQTTPortSkipsNoRestriction(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.MQTT.Listen = "127.0.0.1:0"
		next := cfg
		cfg.Reread = func() (settings.Config, error) { return next, nil }
		n := nodetest.Start(t, cfg).AwaitReady()
		next.WebMQTT.Listen = "127.0.0.1:0"
		for _, unchanged := range []bool{false, true} {
			next.MQTT.AllowAnonymous = unchanged
			if err := n.ApplyPlugins(); (err == nil) != unchanged || (len(n.Ports.For(listener.WebMQTT)) > 0) != unchanged {
				t.Errorf("with unchanged options = %t: got %d ports and the error %v", unchanged, len(n.Ports.For(listener.WebMQTT)), err)
			}
		}
	})
}

// wantRows runs a command in the vhost "/", and compares some columns of its rows, in any order.
func wantRows(t *testing.T, n *nodetest.Node, r api.Request, columns string, want ...string) (reply api.Reply) {
	t.Helper()
	r.VHost = "/"
	n.API("guest").Decode(t, 200, "POST", api.ControlPath, r, &reply)
	var got []string
	for _, row := range reply.Rows {
		var cells []string
		for column := range strings.FieldsSeq(columns) {
			cells = append(cells, fmt.Sprint(row[column]))
		}
		got = append(got, strings.Join(cells, " "))
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("%s %v: got %q, want %q", r.Verb, r.Args, got, want)
	}
	return reply
}

func startMQTTNode(t *testing.T) *nodetest.Node {
	cfg := nodetest.SingleNodeConfig(t, "one")
	cfg.MQTT.Listen = "127.0.0.1:0"
	return nodetest.Start(t, cfg).AwaitReady()
}

func TestOperatorListsStateOfMQTTConnections(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := startMQTTNode(t)
		lamp := nodetest.MustConnectMQTT(t, n.DialMQTT(), &wire.Connect{ClientID: "lamp", User: "guest", Password: "guest", Will: &wire.Will{Topic: "gone"}})
		nodetest.RetainMQTT(t, lamp, "state", "on")
		panel := nodetest.MustConnectMQTT(t, n.DialMQTT(), &wire.Connect{
			ClientID: "panel", User: "guest", Password: "guest", CleanStart: true, Properties: wire.Properties{}.WithInt(wire.ReceiveMaximum, 5),
		})
		nodetest.ExchangeMQTT[*wire.Suback](t, panel, &wire.Subscribe{ID: 1, Subscriptions: []wire.Subscription{{Filter: "state", QoS: 1}}})
		if _, err := mqtttest.Expect[*wire.Publish](panel); err != nil {
			t.Fatal(err)
		}
		const columns = "client_id clean_sess will_msg prefetch messages_unacknowledged messages_unconfirmed"
		wantRows(t, n, api.Request{Verb: "list_mqtt_connections", Args: strings.Fields(columns)}, columns,
			"lamp false true 128 0 0", "panel true false 5 1 0")
	})
}

func TestOperatorListsAndDeletesMQTTSessions(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := startMQTTNode(t)
		lamp := nodetest.MustConnectMQTT(t, n.DialMQTT(), nodetest.PersistentConnect("lamp/1", "guest", "guest"))
		nodetest.ExchangeMQTT[*wire.Suback](t, lamp, &wire.Subscribe{ID: 1, Subscriptions: []wire.Subscription{{Filter: "a.b/+", QoS: 1}}})
		for _, id := range []string{"door", "lamp", "oven"} {
			nodetest.MustConnectMQTT(t, n.DialMQTT(), &wire.Connect{ClientID: id, User: "guest", Password: "guest"})
		}
		const columns = "client_id node persistent subscriptions"
		list := api.Request{Verb: "list_mqtt_sessions", Args: []string{"lamp"}, Options: map[string]string{"rows": "1"}}
		if reply := wantRows(t, n, list, columns, "lamp one false []"); !strings.Contains(reply.Warning, "--start lamp/1") {
			t.Errorf("the warning %q does not name the next page", reply.Warning)
		}
		list.Options = map[string]string{"start": "lamp/1"}
		wantRows(t, n, list, columns, "lamp/1 one true [a.b/+]")
		if got := nodetest.SumMetric(t, []*nodetest.Node{n}, "/metrics", "warren_mqtt_sessions_connected"); got != 4 {
			t.Errorf("the metric counts %d sessions, want 4", got)
		}

		n.API("guest").Want(t, 204, "DELETE", "/api/warren/mqtt/sessions/%2F/lamp%2F1", nil)
		if _, err := mqtttest.Expect[*wire.Disconnect](lamp); err != nil {
			t.Error(err)
		}
		wantRows(t, n, api.Request{Verb: "delete_mqtt_session", Args: []string{"door"}}, "")
		wantRows(t, n, api.Request{Verb: "list_mqtt_sessions"}, "client_id", "lamp", "oven")
	})
}

func TestEachNodeListsSubscriptionsOfCleanMQTTSessions(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.MQTT.Listen = "127.0.0.1:0"
		one, two := nodetest.StartTwoVoters(t, cfg)
		one.API("guest").Must(t, "PUT", "/api/vhosts/other", "{}")
		subscribe := func(user, id string, filters ...string) {
			c := nodetest.MustConnectMQTT(t, one.DialMQTT(), &wire.Connect{ClientID: id, User: user, Password: "guest", CleanStart: true})
			for _, filter := range append(filters, "ended") {
				nodetest.ExchangeMQTT[*wire.Suback](t, c, &wire.Subscribe{ID: 1, Subscriptions: []wire.Subscription{{Filter: filter}}})
			}
			nodetest.ExchangeMQTT[*wire.Unsuback](t, c, &wire.Unsubscribe{ID: 1, Filters: []string{"ended"}})
		}
		subscribe("guest", "door", "home/#", "$share/g/jobs")
		subscribe("guest", "lamp")
		subscribe("guest", "oven", "heat/+")
		subscribe("other:guest", "lamp", "elsewhere")
		for _, n := range []*nodetest.Node{one, two} {
			wantRows(t, n, api.Request{Verb: "list_mqtt_sessions"}, "client_id subscriptions", "door [$share/g/jobs home/#]", "lamp []", "oven [heat/+]")
		}
	})
}

func TestMQTTMetrics(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.MQTT.Listen, cfg.MQTT.QueuedBytesMax = "127.0.0.1:0", 64<<10
		n := nodetest.Start(t, cfg).AwaitReady()
		for qos, id := range []string{"lossy", "reliable"} { // neither acknowledges
			c := nodetest.MustConnectMQTT(t, n.DialMQTT(), &wire.Connect{
				ClientID: id, User: "guest", Password: "guest", Properties: wire.Properties{}.WithInt(wire.ReceiveMaximum, 1),
			})
			nodetest.ExchangeMQTT[*wire.Suback](t, c, &wire.Subscribe{ID: 1, Subscriptions: []wire.Subscription{{Filter: "first", QoS: 1}, {Filter: "state", QoS: uint8(qos)}}})
		}
		publisher := nodetest.MustConnectMQTT(t, n.DialMQTT(), &wire.Connect{ClientID: "publisher", User: "guest", Password: "guest"})
		for _, topic := range strings.Fields("first first state state state state") { // the second message blocks the others
			nodetest.RetainMQTT(t, publisher, topic, strings.Repeat("x", 32<<10))
		}
		for _, name := range strings.Fields(`sessions_connected transient_subscriptions retained_messages retained_bytes
			transient_queued_bytes messages_dropped_total slow_clients_disconnected_total`) {
			testwait.Poller{Interval: 500 * time.Millisecond, Timeout: nodetest.WaitTimeout}.For(t, name+" to be above 0", func() bool {
				return nodetest.SumMetric(t, []*nodetest.Node{n}, "/metrics", "warren_mqtt_"+name) > 0
			})
		}
	})
}

func TestTopicPermissionsApplyToRetainedMessages(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		const path = "/api/warren/mqtt/retained/%2F"
		n := startMQTTNode(t)
		c := nodetest.MustConnectMQTT(t, n.DialMQTT(), &wire.Connect{ClientID: "c", User: "guest", Password: "guest"})
		for _, topic := range []string{"a/open/../1", "b/secret", "c/secret", "d/secret", "e/open", "f/secret"} {
			nodetest.RetainMQTT(t, c, topic, "text")
		}
		n.AddUserWithAllPermissions(meta.UserPut{Name: "bob", Tags: []string{"management"}, PasswordHash: meta.HashPassword([4]byte{1}, "bob")})
		n.API("guest").Must(t, "PUT", "/api/topic-permissions/%2F/bob", `{"exchange":"amq.topic","read":"open","write":"^a|secret"}`)

		bob, from := n.API("bob"), ""
		for _, want := range []string{"a/open/../1 te, then e/open", "e/open te, then "} {
			var page api.RetainedPage
			bob.Decode(t, 200, "GET", path+"?count=1&truncate=2&from="+url.QueryEscape(from), nil, &page)
			if from = page.Next; len(page.Items) != 1 || page.Items[0].Topic+" "+page.Items[0].Payload+", then "+from != want {
				t.Fatalf("got %+v, want %s", page, want)
			}
		}
		for topic, status := range map[string]int{"a/open/../1": 204, "a/open/none": 404, "e/open": 401, "b/secret": 404} {
			bob.Want(t, status, "DELETE", path+"/"+url.PathEscape(topic), nil)
		}

		wantRows(t, n, api.Request{Verb: "delete_retained_messages", Args: []string{"+/secret"}}, "")
		wantRows(t, n, api.Request{Verb: "list_retained_messages"}, "topic qos payload", "e/open 1 text")
		for series, want := range map[string]uint64{
			"warren_mqtt_retained_messages": 1, `rabbitmq_global_messages_received_total{protocol="mqtt50"}`: 6, `rabbitmq_global_messages_received_total{protocol="amqp091"}`: 0,
		} {
			if got := nodetest.SumMetric(t, []*nodetest.Node{n}, "/metrics", series); got != want {
				t.Errorf("%s = %d, want %d", series, got, want)
			}
		}
	})
}
