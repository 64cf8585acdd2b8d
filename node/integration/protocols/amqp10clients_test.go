package protocols

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/node/listener"
	"warren/node/nodetest"
	"warren/node/settings"
)

func beginAMQP10(r *nodetest.Node, login v10test.Login) *v10test.Session {
	r.T.Helper()
	c, err := r.ConnectAMQP10("", login)
	if err != nil {
		r.T.Fatal(err)
	}
	return c.Begin(r.T, 0, 100)
}

func wantAMQP10Error(t *testing.T, err error, condition, text string) {
	t.Helper()
	if e, ok := errors.AsType[*wire.Error](err); !ok || e == nil || e.Condition != condition || !strings.Contains(e.Description, text) {
		t.Errorf("got %v, want %s with %q", err, condition, text)
	}
}

func TestAMQP10OverTLSAndWebSocket(t *testing.T) {
	n := nodetest.StartTLSNodeWith(t, func(c *settings.Config) { c.WebAMQP.Listen = "127.0.0.1:0" })
	n.AddUser("ann")
	nodetest.Declare(t, n.Channel(), "q")
	secured, err := tls.Dial("tcp", n.AMQPS, n.ClientConfig(n.Ann))
	if err != nil {
		t.Fatal(err)
	}
	publisher := v10test.Connect(t, secured, v10test.Login{Mechanism: "EXTERNAL"}).Begin(t, 0, 100)
	body := bytes.Repeat([]byte("x"), 300_000)
	publisher.Transfer(wire.Transfer{Handle: publisher.AttachSender("/queues/q")}, v10test.Data(body))
	consumer := v10test.Begin(t, dialWebSocket(t, n, "ws://"+n.Ports.For(listener.WebAMQP)[0].Addr().String()+"/ws", "amqp").(net.Conn))
	consumer.Grant(consumer.AttachReceiver("/queues/q"), 1)
	if _, message := consumer.Receive(); !bytes.HasSuffix(message, body) {
		t.Errorf("got a message of %d bytes", len(message))
	}
	var listed []string
	for _, c := range n.Clients.Connections() {
		listed = append(listed, c.User+" "+c.Protocol)
	}
	if want := []string{"guest AMQP 0-9-1", "ann AMQP 1-0", "guest Web AMQP 1-0"}; !slices.Equal(listed, want) {
		t.Errorf("got %q, want %q", listed, want)
	}
}

func TestAnonymousLoginNeedsItsOwnKeyAndHonoursLoopbackUsers(t *testing.T) {
	anonymous, refused := v10test.Login{Mechanism: "ANONYMOUS"}, v10test.SASLError(wire.SASLAuth)
	const local = "PROXY TCP4 127.0.0.1 127.0.0.1 40000 5672\r\n"
	for _, enabled := range []bool{false, true} {
		nodetest.RunSimulated(t, func(t *testing.T) {
			cfg := nodetest.SingleNodeConfig(t, "one")
			cfg.ProxyProtocol, cfg.Mechanisms, cfg.Anonymous.Enabled = true, []string{"PLAIN", "ANONYMOUS"}, enabled
			n := nodetest.Start(t, cfg).AwaitReady()
			if _, err := n.ConnectAMQP10(local, anonymous); enabled && err != nil || !enabled && err != refused {
				t.Errorf("anonymous_login = %v: a local client got %v", enabled, err)
			}
			if _, err := n.ConnectAMQP10(remoteProxyHeader, anonymous); err != refused {
				t.Errorf("anonymous_login = %v: a remote client got %v", enabled, err)
			}
		})
	}
}

func TestAMQP10ClientIsListedAndClosedThroughAnotherNode(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		two := nodetest.Start(t, nodetest.JoinConfig(t, "two", one)).AwaitReady()
		nodetest.Declare(t, one.Channel(), "q")
		s := beginAMQP10(two, v10test.Login{})
		s.Transfer(wire.Transfer{Handle: s.AttachSender("/queues/q")}, v10test.Data(nil))
		v10test.Expect[*wire.Disposition](s)
		s.Grant(s.AttachReceiver("/queues/q"), 5)
		s.Receive()

		path := "/api/connections/" + url.PathEscape(two.Clients.Connections()[0].Name)
		var connection api.Connection
		if one.API("guest").Decode(t, 200, "GET", path, nil, &connection); connection.Protocol != api.AMQP10Protocol || connection.ContainerID != "v10test" || connection.Channels != 1 {
			t.Errorf("connection: %+v", connection)
		}
		var sessions []api.Session
		one.API("guest").Decode(t, 200, "GET", path+"/sessions", nil, &sessions)
		if len(sessions) != 1 || sessions[0].Unsettled != 1 || len(sessions[0].IncomingLinks) != 1 || len(sessions[0].OutgoingLinks) != 1 {
			t.Fatalf("sessions: %+v", sessions)
		}
		if in, out := sessions[0].IncomingLinks[0], sessions[0].OutgoingLinks[0]; in.TargetAddress != "/queues/q" || in.DeliveryCount != 1 || out.Queue != "q" || out.Credit != 4 {
			t.Errorf("links: %+v, %+v", in, out)
		}
		for verb, want := range map[string]string{"list_connections": "v10test", "list_channels": "messages_unacknowledged:1", "list_consumers": "queue_name:q"} {
			if rows := fmt.Sprint(nodetest.ListRows(t, one, verb)); !strings.Contains(rows, want) {
				t.Errorf("%s lacks %q: %s", verb, want, rows)
			}
		}
		for _, metric := range []string{"rabbitmq_global_messages_confirmed_total", "rabbitmq_global_consumers", "rabbitmq_auth_attempts_total", "rabbitmq_message_size_bytes_count"} {
			own, others := nodetest.SumMetric(t, []*nodetest.Node{two}, "/metrics", metric+`{protocol="amqp10"}`), nodetest.SumMetric(t, []*nodetest.Node{two}, "/metrics", metric+`{protocol="amqp091"}`)
			if own != 1 || others != 0 {
				t.Errorf("%s is %d for amqp10, and %d for amqp091", metric, own, others)
			}
		}
		const routed = "rabbitmq_global_messages_routed_total"
		both := []*nodetest.Node{one, two} // the queue's leader counts it
		if own, others := nodetest.SumMetric(t, both, "/metrics", routed+`{protocol="amqp10"}`), nodetest.SumMetric(t, both, "/metrics", routed+`{protocol="amqp091"}`); own != 1 || others != 0 {
			t.Errorf("%s is %d for amqp10, and %d for amqp091", routed, own, others)
		}
		one.API("guest").Do(t, "DELETE", path, nil)
		wantAMQP10Error(t, v10test.Expect[*wire.Close](s).Error, wire.ConnectionForced, "Closed via management plugin")
	})
}

func TestAMQP10LimitsAndPermissionsAreEnforcedAndAudited(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		var trail nodetest.LogBuffer
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Audit, cfg.ConnectionMax, cfg.NodeChannelMax = &trail, 1, 1
		n := nodetest.Start(t, cfg).AwaitReady()
		n.AddUserWithAllPermissions(meta.UserPut{Name: "bob", PasswordHash: meta.HashPassword([4]byte{1}, "bob")})
		n.API("guest").Do(t, "PUT", "/api/queues/%2f/q", `{"durable":true}`)
		n.API("guest").Do(t, "PUT", "/api/permissions/%2f/bob", `{"configure":"","write":"","read":""}`)
		s := beginAMQP10(n, v10test.Login{User: "bob", Password: "bob"})

		_, err := n.ConnectAMQP10("", v10test.Login{})
		if !errors.Is(err, io.EOF) {
			t.Errorf("a connection beyond the limit got %v, want EOF", err)
		}
		wantAMQP10Error(t, v10test.Expect[*wire.End](s.Client.Begin(t, 1, 100)).Error, wire.ResourceLimitExceeded, "channels")
		s.Send(&wire.Attach{Role: wire.Receiver, Source: &wire.Source{Terminus: wire.Terminus{Address: "/queues/q"}}}, nil)
		wantAMQP10Error(t, v10test.Expect[*wire.End](s).Error, wire.UnauthorizedAccess, "queue 'q'")
		nodetest.Await(t, "the refusal in the audit trail", func() bool { return strings.Contains(fmt.Sprint(trail.AuditEvents(t)), "bob amqp10 attach") })
		n.API("guest").Do(t, "DELETE", "/api/users/bob", nil)
		wantAMQP10Error(t, v10test.Expect[*wire.Close](s).Error, wire.ConnectionForced, "bob")
	})
}

func TestAMQP10ConnectionEndsWithItsToken(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n, provider := nodetest.StartWithTokens(t)
		token := provider.Token(map[string]any{"sub": "app", "exp": time.Now().Add(3 * time.Second).Unix(), "scope": "rabbitmq.read:*/*"})
		s := beginAMQP10(n, v10test.Login{Password: token})
		wantAMQP10Error(t, v10test.Expect[*wire.Close](s).Error, wire.UnauthorizedAccess, "credential expired")
	})
}
