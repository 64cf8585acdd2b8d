package management

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
	"warren/node/nodetest"
	"warren/node/settings"
	"warren/test/harness/client"
)

// moveFixture is a node with the queues "from" and "to", on which the operator ann moves messages.
type moveFixture struct {
	*nodetest.Node
	t        *testing.T
	guestCh  *amqp091.Channel
	password string // password of the user ann
}

func newMoveFixture(t *testing.T, n *nodetest.Node) *moveFixture {
	b := &moveFixture{Node: n, t: t, guestCh: n.Channel(), password: "ann"}
	nodetest.Declare(t, b.guestCh, "from")
	nodetest.Declare(t, b.guestCh, "to")
	return b
}

func startMoveFixture(t *testing.T) *moveFixture {
	b := newMoveFixture(t, nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady())
	b.addAnn("management")
	return b
}

func (b *moveFixture) addAnn(tags ...string) {
	b.administer(meta.UserPut{Name: "ann", PasswordHash: b.Metadata.Passwords().Hash("ann").Hash, Tags: tags})
	b.grant(".*", ".*")
}

func (b *moveFixture) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *moveFixture) administer(op meta.Op) {
	b.t.Helper()
	_, err := b.Metadata.Administer(b.t.Context(), op)
	b.must(err)
}

func (b *moveFixture) grant(write, read string) {
	b.administer(meta.PermissionSet{User: "ann", VHost: "/", Write: write, Read: read})
}

func (b *moveFixture) publishAsGuest(exchange, key string, m amqp091.Publishing) {
	b.t.Helper()
	d, err := b.guestCh.PublishWithDeferredConfirm(exchange, key, false, false, m)
	b.must(err)
	if !d.Wait() {
		b.t.Fatal("a message is not confirmed")
	}
}

func (b *moveFixture) readyCount(queue string) int {
	b.t.Helper()
	q, err := b.guestCh.QueueDeclarePassive(queue, true, false, false, false, nil)
	b.must(err)
	return q.Messages
}

func (b *moveFixture) wantReady(wantSource, wantDestination int) {
	b.t.Helper()
	if f, t := b.readyCount("from"), b.readyCount("to"); f != wantSource || t != wantDestination {
		b.t.Errorf("the source queue has %d messages and the destination has %d, want %d and %d", f, t, wantSource, wantDestination)
	}
}

// request sends a request as ann and checks the status.
func (b *moveFixture) request(method, path, body string, want int) []byte {
	b.t.Helper()
	return client.API{URL: b.HTTP, Web: b.API("").Web, User: "ann", Password: b.password}.Want(b.t, want, method, path, body)
}

const sourceMovesPath = "/api/warren/queues/%2F/from/moves"

func (b *moveFixture) startMove(order string) (id string) {
	b.t.Helper()
	var m api.Move
	b.must(json.Unmarshal(b.request("POST", sourceMovesPath, order, 200), &m))
	return m.ID
}

func (b *moveFixture) awaitMoveEnd(id string) (m api.Move) {
	b.t.Helper()
	nodetest.Await(b.t, "the end of the move", func() bool {
		m, _ = b.Source.API.Moves.Move(b.t.Context(), id)
		return m.Ended()
	})
	return m
}

func (b *moveFixture) wantMove(order string, moved, remaining uint64) api.Move {
	b.t.Helper()
	m := b.awaitMoveEnd(b.startMove(order))
	if m.State != "done" || m.Moved != moved || m.Failed != remaining {
		b.t.Errorf("%s: %+v, want %d moved and %d left", order, m, moved, remaining)
	}
	return m
}

// checkMoveStopsOnRevoke fills the queue, starts a slow move and revokes its permission. The move must fail without losing
// a message.
func (b *moveFixture) checkMoveStopsOnRevoke(begin func() (id string), revoke func()) {
	b.t.Helper()
	const count = 300
	for range count {
		b.must(b.guestCh.Publish("", "from", false, false, amqp091.Publishing{}))
	}
	nodetest.Await(b.t, "the source queue to have all messages", func() bool { return b.readyCount("from") == count })
	id := begin()
	nodetest.Await(b.t, "the first message to be moved", func() bool { return b.readyCount("to") > 0 })
	revoke()
	m := b.awaitMoveEnd(id)
	if m.State != "failed" || !strings.Contains(m.Reason, "refused") {
		b.t.Errorf("move = %+v, want it to fail with a refusal", m)
	}
	b.wantReady(count-int(m.Moved), int(m.Moved))
}

func (b *moveFixture) startSlowMove() string { return b.startMove(`{"to":{"queue":"to"},"rate":20}`) }

func TestMoveChecksTopicPermissionForEveryKey(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		b := startMoveFixture(t)
		b.administer(meta.TopicPermissionSet{User: "ann", VHost: "/", Exchange: "amq.topic", Write: "^(from|open)$"})
		b.must(b.guestCh.QueueBind("to", "#", "amq.topic", false, nil))
		b.publishAsGuest("", "from", amqp091.Publishing{Headers: amqp091.Table{"BCC": []any{"secret"}}})
		b.publishAsGuest("", "from", amqp091.Publishing{Headers: amqp091.Table{"CC": []any{"closed"}}})
		b.request("POST", sourceMovesPath, `{"to":{"exchange":"amq.topic","routing_key":"closed"}}`, 401)
		for i, key := range []string{``, `,"routing_key":"open"`} {
			b.publishAsGuest("", "from", amqp091.Publishing{Headers: amqp091.Table{"CC": []any{"open"}}})
			if m := b.wantMove(`{"to":{"exchange":"amq.topic"`+key+`}}`, 1, 2); strings.Contains(m.Reason, "secret") {
				t.Errorf("the reason shows a BCC key: %s", m.Reason)
			}
			b.wantReady(2, i+1)
		}
	})
}

func TestMoveOfOtherUsersMessageRequiresImpersonator(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		b := startMoveFixture(t)
		b.must(b.guestCh.QueueBind("to", "", "amq.fanout", false, nil))
		b.publishAsGuest("", "from", amqp091.Publishing{UserId: "guest"})
		for _, order := range []string{
			`{"to":{"queue":"to"}}`, `{"to":{"queue":"to"},"copy":true,"messages":[1]}`,
			`{"to":{"exchange":"amq.fanout"}}`, `{"to":{"exchange":"","routing_key":"to"}}`,
		} {
			b.wantMove(order, 0, 1)
		}
		b.wantReady(1, 0)
		b.administer(meta.UserTags{Name: "ann", Tags: []string{"management", "impersonator"}})
		b.wantMove(`{"to":{"queue":"to"}}`, 1, 0)
	})
}

func TestMoveToOriginNeedsOnlyDefaultExchangePermission(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		b := startMoveFixture(t)
		b.grant(`^amq\.default$`, "^from$")
		_, err := b.guestCh.QueueDeclare("work", true, false, false, false, amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "from"})
		b.must(err)
		b.must(b.guestCh.QueueBind("work", "#", "amq.topic", false, nil))
		b.publishAsGuest("amq.topic", "pay.out", amqp091.Publishing{UserId: "guest"})
		d, _, err := b.guestCh.Get("work", false)
		b.must(err)
		b.must(d.Reject(false))
		nodetest.Await(t, "the dead letter", func() bool { return b.readyCount("from") == 1 })
		b.wantMove(`{"to":{"origin":true},"copy":true}`, 0, 1)
		b.wantMove(`{"to":{"origin":true}}`, 1, 0)
		if d, _, err = b.guestCh.Get("work", true); err != nil || d.UserId != "guest" || d.Exchange != "amq.topic" || d.RoutingKey != "pay.out" {
			t.Errorf("returned message is %+v, %v", d, err)
		}
	})
}

func TestForgedDeathHeaderDoesNotBypassPermissions(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		b := startMoveFixture(t)
		death := amqp091.Table{"queue": "to", "exchange": "amq.topic", "routing-keys": []any{"pay.out"}}
		b.publishAsGuest("", "from", amqp091.Publishing{Headers: amqp091.Table{"x-death": []any{death}}})
		const order = `{"to":{"origin":true}}`
		b.grant(`^amq\.default$`, ".*")
		b.wantMove(order, 0, 1)
		b.grant(".*", ".*")
		b.administer(meta.TopicPermissionSet{User: "ann", VHost: "/", Exchange: "amq.topic", Write: "^open$"})
		b.wantMove(order, 0, 1)
		b.administer(meta.TopicPermissionClear{User: "ann", VHost: "/", All: true})
		b.wantMove(order, 1, 0)
	})
}

func TestExclusiveQueueRejectsBrowseAndMove(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		b := startMoveFixture(t)
		_, err := b.guestCh.QueueDeclare("own", false, false, true, false, nil)
		b.must(err)
		nodetest.Publish(t, b.guestCh, "own", "private")
		const queuePath = "/api/warren/queues/%2F/own"
		b.request("GET", queuePath+"/messages", "", 400)
		b.request("GET", queuePath+"/messages/1?download=1", "", 400)
		b.request("POST", queuePath+"/moves", `{"delete":true}`, 400)
		b.request("POST", queuePath+"/moves", `{"to":{"queue":"to"},"copy":true}`, 400)
		b.addAnn("administrator")
		if text := b.request("POST", api.ControlPath, `{"verb":"list_messages","vhost":"/","args":["own"]}`, 200); !strings.Contains(string(text), "private") {
			t.Errorf("list_messages as an administrator = %s, want the message", text)
		}
	})
}

func TestRefusedMoveDoesNotRevealDestination(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		b := startMoveFixture(t)
		b.must(b.guestCh.ExchangeDeclare("inner", "fanout", true, false, true, false, nil))
		b.request("POST", sourceMovesPath, `{"to":{"exchange":"inner"}}`, 401)
		b.grant("", ".*")
		for _, to := range []string{`"queue":"to"`, `"queue":"absent"`, `"exchange":"amq.direct"`, `"exchange":"absent"`, `"origin":true`} {
			b.request("POST", sourceMovesPath, `{"to":{`+to+`}}`, 401)
		}
	})
}

func TestUnstartedMoveOnOtherNodeIsUnknown(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		two := nodetest.Start(t, nodetest.JoinConfig(t, "two", one)).AwaitReady()
		nodetest.Await(t, "the response of the other node", func() bool {
			_, known := one.Source.API.Moves.Move(t.Context(), moveID(two, 1))
			return !known
		})
	})
}

func TestMovesOfDeletedVHostNotListed(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		b := startMoveFixture(t)
		b.wantMove(`{"delete":true}`, 0, 0)
		b.administer(meta.VHostDelete{Name: "/"})
		b.administer(meta.VHostPut{Name: "/"})
		if all := b.Source.API.Moves.Moves(t.Context()); len(all) > 0 {
			t.Errorf("moves of the recreated vhost = %+v, want none", all)
		}
	})
}

func TestMoveStopsWhenPermissionRevoked(t *testing.T) {
	for name, revoke := range map[string]func(*moveFixture){
		"user":        func(b *moveFixture) { b.administer(meta.UserDelete{Name: "ann"}) },
		"same name":   func(b *moveFixture) { b.administer(meta.UserDelete{Name: "ann"}); b.addAnn("management") },
		"permissions": func(b *moveFixture) { b.administer(meta.PermissionClear{User: "ann", VHost: "/"}) },
		"read":        func(b *moveFixture) { b.grant(".*", "") },
		"write":       func(b *moveFixture) { b.grant("", ".*") },
		"tag":         func(b *moveFixture) { b.administer(meta.UserTags{Name: "ann"}) },
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.RunSimulated(t, func(t *testing.T) {
				b := startMoveFixture(t)
				b.checkMoveStopsOnRevoke(b.startSlowMove, func() { revoke(b) })
				if all := b.Source.API.Refusals(t.Context()); len(all) != 1 || all[0].User != "ann" || all[0].Action != "move" {
					t.Errorf("refusals = %+v, want one for the move of user ann", all)
				}
			})
		})
	}
}

func TestCommandMoveStopsWhenAdministratorTagRemoved(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		b := startMoveFixture(t)
		b.addAnn("administrator")
		b.checkMoveStopsOnRevoke(func() string {
			b.request("POST", api.ControlPath, `{"verb":"move_messages","vhost":"/","args":["from"],"options":{"to-queue":"to","rate":"20","no-wait":"true"}}`, 200)
			return moveID(b.Node, 1)
		}, func() { b.administer(meta.UserTags{Name: "ann", Tags: []string{"management"}}) })
	})
}

func TestMoveStopsWhenTokenExpires(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n, provider := nodetest.StartWithTokens(t)
		b := newMoveFixture(t, n)
		b.checkMoveStopsOnRevoke(func() string {
			b.password = provider.Token(map[string]any{
				"sub": "ann", "exp": time.Now().Add(4 * time.Second).Unix(), "scope": "rabbitmq.tag:management rabbitmq.read:*/* rabbitmq.write:*/*",
			})
			return b.startSlowMove()
		}, func() {})
	})
}

func TestMoveStopsWhenExternalBackendRefuses(t *testing.T) {
	t.Parallel() // mostly waiting
	for name, c := range map[string]struct{ path, response string }{
		"user": {"/user", "deny"}, "tag": {"/user", "allow"}, "vhost": {"/vhost", "deny"}, "resource": {"/resource", "deny"},
	} {
		t.Run(name, func(t *testing.T) {
			var revoked atomic.Bool
			backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch {
				case revoked.Load() && r.URL.Path == c.path:
					fmt.Fprint(w, c.response)
				case r.URL.Path == "/user":
					fmt.Fprint(w, "allow management")
				default:
					fmt.Fprint(w, "allow")
				}
			}))
			t.Cleanup(backend.Close)
			cfg := nodetest.SingleNodeConfig(t, "one")
			cfg.AuthBackends = []settings.AuthStep{{Authn: settings.AuthInternal}, {Authn: settings.AuthHTTP}}
			cfg.HTTPLogins.User, cfg.HTTPLogins.VHost = backend.URL+"/user", backend.URL+"/vhost"
			cfg.HTTPLogins.Resource, cfg.HTTPLogins.Topic = backend.URL+"/resource", backend.URL+"/topic"
			b := newMoveFixture(t, nodetest.Start(t, cfg).AwaitReady())
			b.checkMoveStopsOnRevoke(b.startSlowMove, func() { revoked.Store(true) })
		})
	}
}

func TestCancelOrSendDelayedRequiresReadAndWrite(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		b := startMoveFixture(t)
		delayedArgs := amqp091.Table{"x-delayed-type": "fanout"}
		b.must(b.guestCh.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, delayedArgs))
		b.must(b.guestCh.ExchangeDeclare("inner", "x-delayed-message", true, false, true, false, delayedArgs))
		b.must(b.guestCh.QueueBind("to", "", "later", false, nil))
		for range 2 {
			b.publishAsGuest("later", "", amqp091.Publishing{Headers: amqp091.Table{"x-delay": int32(3_600_000)}})
		}
		const delayedPath = "/api/warren/delayed/%2F/later"
		for _, c := range []struct {
			write, read              string
			listStatus, changeStatus int
		}{{".*", "", 401, 401}, {"", ".*", 200, 401}, {".*", ".*", 200, 204}} {
			b.grant(c.write, c.read)
			b.request("GET", delayedPath, "", c.listStatus)
			b.request("DELETE", delayedPath+"/1", "", c.changeStatus)
			b.request("POST", delayedPath+"/2/send", "", c.changeStatus)
		}
		b.request("POST", "/api/warren/delayed/%2F/inner/1/send", "", 401)
	})
}

// moveID returns the ID of a node's nth move.
func moveID(r *nodetest.Node, n int) string {
	incarnation, _ := r.Broker.View().Incarnation(mq.NodeID(r.Cluster.ID()))
	return fmt.Sprintf("%d-%d", incarnation, n)
}
