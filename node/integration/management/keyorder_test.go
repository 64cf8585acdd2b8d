package management

import (
	"net/http"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
)

func TestBlockingKeyIsReportedAsText(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		ch := n.Channel()
		nodetest.DeclareWithArgs(t, ch, "q", amqp091.Table{"x-group-header": "k", "x-delayed-retry-type": "all", "x-delayed-retry-min": int32(100_000)})
		for range 3 {
			nodetest.MustSucceed(t, ch.Publish("", "q", false, false, amqp091.Publishing{Headers: amqp091.Table{"k": "<b>{n}\x1b[2J\xff" + strings.Repeat("x", 200)}}))
		}
		deliveries, err := ch.Consume("q", "", false, false, false, false, nil)
		nodetest.MustSucceed(t, err)
		nodetest.MustSucceed(t, (<-deliveries).Nack(false, true))
		nodetest.PassTime(t, 70*time.Second)
		wantFindings(n, "key_blocked q")
		want := `In queue q, 2 messages with the key "<b>{n}\x1b[2J\xff` + strings.Repeat("x", 89) + `"... have waited`
		if findings := diagnose(n).Findings; len(findings) == 0 || !strings.HasPrefix(findings[0].Text, want) {
			t.Errorf("findings = %+v, want %s", findings, want)
		}
		nodetest.PassTime(t, 35*time.Second)
		for range 3 {
			nodetest.MustSucceed(t, (<-deliveries).Ack(false))
		}
		nodetest.PassTime(t, 4*time.Second) // until the next observation of stalls
		wantFindings(n)
	})
}

// A key is part of a message.
func TestBlockingKeyNeedsReadPermission(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		ch := n.Channel()
		nodetest.DeclareWithArgs(t, ch, "q", amqp091.Table{"x-group-header": "k"})
		for range 2 {
			nodetest.MustSucceed(t, ch.Publish("", "q", false, false, amqp091.Publishing{Headers: amqp091.Table{"k": "ann@example.com"}}))
		}
		_, err := ch.Consume("q", "", false, false, false, false, nil)
		nodetest.MustSucceed(t, err)
		nodetest.PassTime(t, 70*time.Second)
		for _, c := range []struct {
			user, tag, read string
			seesKey         bool
		}{
			{"reader", "management", "^q$", true},
			{"publisher", "management", "^$", false},
			{"monitor", "monitoring", "^$", false},
			{"admin", "administrator", "^$", true},
		} {
			n.API("guest").Do(t, http.MethodPut, "/api/users/"+c.user, map[string]any{"password": c.user, "tags": c.tag})
			n.API("guest").Do(t, http.MethodPut, "/api/permissions/%2F/"+c.user, map[string]any{"configure": ".*", "write": ".*", "read": c.read})
			_, body := n.HTTPCall(http.MethodGet, "/api/warren/findings", c.user)
			if text := string(body); !strings.Contains(text, "key_blocked") || strings.Contains(text, "ann@example.com") != c.seesKey {
				t.Errorf("%s gets %s", c.user, body)
			}
		}
	})
}
