package node

import (
	"net/http"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

func TestBlockingKeyIsReportedAsText(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		ch := n.channel()
		declareWithArgs(t, ch, "q", amqp091.Table{"x-group-header": "k", "x-delayed-retry-type": "all", "x-delayed-retry-min": int32(100_000)})
		for range 3 {
			mustSucceed(t, ch.Publish("", "q", false, false, amqp091.Publishing{Headers: amqp091.Table{"k": "<b>{n}\x1b[2J\xff" + strings.Repeat("x", 200)}}))
		}
		deliveries, err := ch.Consume("q", "", false, false, false, false, nil)
		mustSucceed(t, err)
		mustSucceed(t, (<-deliveries).Nack(false, true))
		passTime(t, 70*time.Second)
		n.wantFindings("key_blocked q")
		want := `In queue q, 2 messages with the key "<b>{n}\x1b[2J\xff` + strings.Repeat("x", 89) + `"... have waited`
		if findings := n.diagnosis().Findings; len(findings) == 0 || !strings.HasPrefix(findings[0].Text, want) {
			t.Errorf("findings = %+v, want %s", findings, want)
		}
		passTime(t, 35*time.Second)
		for range 3 {
			mustSucceed(t, (<-deliveries).Ack(false))
		}
		passTime(t, 4*time.Second) // until the next observation of stalls
		n.wantFindings()
	})
}

// A key is part of a message.
func TestBlockingKeyNeedsReadPermission(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		ch := n.channel()
		declareWithArgs(t, ch, "q", amqp091.Table{"x-group-header": "k"})
		for range 2 {
			mustSucceed(t, ch.Publish("", "q", false, false, amqp091.Publishing{Headers: amqp091.Table{"k": "ann@example.com"}}))
		}
		_, err := ch.Consume("q", "", false, false, false, false, nil)
		mustSucceed(t, err)
		passTime(t, 70*time.Second)
		for _, c := range []struct {
			user, tag, read string
			seesKey         bool
		}{
			{"reader", "management", "^q$", true},
			{"publisher", "management", "^$", false},
			{"monitor", "monitoring", "^$", false},
			{"admin", "administrator", "^$", true},
		} {
			n.api("guest").Do(t, http.MethodPut, "/api/users/"+c.user, map[string]any{"password": c.user, "tags": c.tag})
			n.api("guest").Do(t, http.MethodPut, "/api/permissions/%2F/"+c.user, map[string]any{"configure": ".*", "write": ".*", "read": c.read})
			_, body := n.httpCall(http.MethodGet, "/api/warren/findings", c.user)
			if text := string(body); !strings.Contains(text, "key_blocked") || strings.Contains(text, "ann@example.com") != c.seesKey {
				t.Errorf("%s gets %s", c.user, body)
			}
		}
	})
}
