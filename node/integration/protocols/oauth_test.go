package protocols

import (
	"errors"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
	"warren/test/harness/client"
)

func dialWithToken(r *nodetest.Node, token string) (*amqp091.Connection, error) {
	return amqp091.DialConfig("amqp://"+r.AMQP+"/", amqp091.Config{Dial: r.DialTCP, SASL: []amqp091.Authentication{&amqp091.PlainAuth{Username: "", Password: token}}})
}

func TestTokenLoginAndRenewal(t *testing.T) {
	r, p := nodetest.StartWithTokens(t)
	token := func(sub string, lifetime time.Duration, scope string) string {
		return p.Token(map[string]any{"sub": sub, "exp": time.Now().Add(lifetime).Unix(), "scope": scope})
	}
	c, err := dialWithToken(r, token("app", time.Hour, "rabbitmq.configure:*/app.* rabbitmq.write:*/app.*"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	declare := func(name string) error {
		ch := client.Open(t, c)
		defer ch.Close()
		_, err := ch.QueueDeclare(name, false, false, false, false, nil)
		return err
	}
	isRefused := func(err error) bool {
		var e *amqp091.Error
		return errors.As(err, &e) && e.Code == amqp091.AccessRefused
	}
	if err := declare("app.q"); err != nil {
		t.Errorf("queue within the scope: %v", err)
	}
	if err := declare("other.q"); !isRefused(err) {
		t.Errorf("queue outside the scope: got %v", err)
	}
	if err := c.UpdateSecret(token("app", time.Hour, "rabbitmq.configure:*/other.*"), "renewed"); err != nil {
		t.Fatal(err)
	}
	if err := declare("other.q"); err != nil {
		t.Errorf("queue within the new scope: %v", err)
	}
	if err := declare("app.p"); !isRefused(err) {
		t.Errorf("queue within the old scope: got %v", err)
	}
	if err := c.UpdateSecret(token("root", time.Hour, "rabbitmq.configure:*/*"), "another user's"); err == nil || !c.IsClosed() {
		t.Errorf("another user's token was accepted: %v", err)
	}
	if c, err := r.TryDial("guest:guest"); err != nil {
		t.Errorf("internal user: %v", err)
	} else {
		c.Close()
	}
}

// As in RabbitMQ 4.3, a new token cancels the consumers that it does not permit, or closes the connection.
func TestRenewedTokenAppliesToRunningConsumers(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		r, p := nodetest.StartWithTokens(t)
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		token := func(scope string) string {
			return p.Token(map[string]any{"sub": "app", "exp": time.Now().Add(time.Hour).Unix(), "scope": scope})
		}
		r.DeclareStream("stream", amqp091.Table{})
		c, err := dialWithToken(r, token("rabbitmq.configure:*/* rabbitmq.write:*/* rabbitmq.read:*/*"))
		must(err)
		defer c.Close()
		ch, err := c.Channel()
		must(errors.Join(err, ch.Qos(10, 0, false)))
		cancels, deliveries := ch.NotifyCancel(make(chan string, 4)), map[string]<-chan amqp091.Delivery{}
		for _, name := range []string{"kept", "queue", "stream", "amq.rabbitmq.reply-to"} {
			if name == "kept" || name == "queue" {
				_, err = ch.QueueDeclare(name, true, false, false, false, nil)
				must(err)
			}
			deliveries[name], err = ch.Consume(name, name, strings.HasPrefix(name, "amq."), false, false, false, nil)
			must(err)
		}
		must(ch.Publish("", "queue", false, false, amqp091.Publishing{}))
		unacked := <-deliveries["queue"]

		must(c.UpdateSecret(token("rabbitmq.write:*/* rabbitmq.read:*/kept"), "fewer permissions"))
		nodetest.Await(t, "two consumers to be cancelled", func() bool { return len(cancels) == 2 })
		if got := <-cancels + " " + <-cancels; got != "queue stream" && got != "stream queue" {
			t.Errorf("cancelled consumers = %s, want queue and stream", got)
		}
		must(errors.Join(unacked.Ack(false), ch.Publish("", "kept", false, false, amqp091.Publishing{})))
		if _, ok := <-deliveries["kept"]; !ok || len(cancels) > 0 {
			t.Error("a permitted consumer has ended")
		}
		if q, err := ch.QueueDeclarePassive("queue", true, false, false, false, nil); err != nil || q.Consumers+q.Messages > 0 {
			t.Errorf("the queue of the cancelled consumer: %+v, %v", q, err)
		}

		closed := c.NotifyClose(make(chan *amqp091.Error, 1))
		if c.UpdateSecret(token("rabbitmq.read:other/*"), "another vhost") == nil {
			t.Fatal("a token for another vhost was accepted")
		}
		if e := <-closed; e.Reason != "NOT_ALLOWED - access to vhost '/' refused for user 'app'" {
			t.Errorf("closed with %v, want NOT_ALLOWED", e)
		}
	})
}

func TestConnectionClosedOnTokenExpiry(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		r, p := nodetest.StartWithTokens(t)
		c, err := dialWithToken(r, p.Token(map[string]any{"exp": time.Now().Add(2 * time.Second).Unix(), "scope": "rabbitmq.read:*/*"}))
		if err != nil {
			t.Fatal(err)
		}
		if e := <-c.NotifyClose(make(chan *amqp091.Error, 1)); e == nil || e.Code != amqp091.ConnectionForced {
			t.Errorf("got %v, want a forced close", e)
		}
	})
}

func TestWebUILoginThroughProvider(t *testing.T) {
	r, p := nodetest.StartWithTokens(t)
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	browser := &http.Client{Jar: jar}
	get := func(path string) (finalURL *url.URL, code int, text string) {
		t.Helper()
		resp, err := browser.Get(r.HTTP + path)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.Request.URL, resp.StatusCode, string(b)
	}
	signIn := "/api/warren/session/provider?from=" + url.QueryEscape(r.HTTP+"/#/queues")
	for _, tt := range []struct{ name, tag, want string }{
		{"without a tag", "", "/?login=untagged"}, {"with one", "rabbitmq.tag:monitoring", "/#/queues"},
	} {
		p.Claims = map[string]any{"sub": "ann", "scope": tt.tag, "exp": time.Now().Add(time.Hour).Unix()}
		if finalURL, _, _ := get(signIn); finalURL.String() != r.HTTP+tt.want {
			t.Errorf("%s: the browser is at %s, want %s", tt.name, finalURL, tt.want)
		}
	}
	if _, code, text := get("/api/whoami"); code != 200 || !strings.Contains(text, `"name":"ann"`) {
		t.Errorf("after the login: %d %s", code, text)
	}
	if finalURL, _, _ := get("/js/oidc-oauth/login-callback.html?code=x&state=y"); finalURL.RawQuery != "login=again" {
		t.Errorf("an unsolicited code redirects to %s", finalURL)
	}
	p.Claims["exp"] = time.Now().Add(-time.Hour).Unix()
	if finalURL, _, _ := get(signIn); finalURL.RawQuery != "login=refused" {
		t.Errorf("an expired token redirects to %s", finalURL)
	}
}
