package integration

import (
	"bufio"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/node/settings"
	"warren/test/sim/linktest"
)

const (
	stompPort = 61613
	secret    = "s3cret"

	bindingHeaders = "arguments[] destination_kind destination_name routing_key source_kind source_name vhost by"
	policyHeaders  = "apply-to definition{} name pattern priority# vhost by"
	loginHeaders   = "auth_mechanism connection_name connection_type host name peer_host peer_port# protocol ssl?"
	vhostHeaders   = "default_queue_type description name protected_from_deletion? tags[] tracing? by"
)

// wantHeaders lists the headers that RabbitMQ 4.3 publishes, except those that the manual lists as missing. A
// suffix marks each type other than string, and "by" stands for user_who_performed_action.
var wantHeaders = map[string]string{
	"alarm.set": "node source", "alarm.cleared": "node source",
	"binding.created": bindingHeaders, "binding.deleted": bindingHeaders,
	"channel.created":   "connection name number# pid user vhost by",
	"channel.closed":    "consumer_count# pid by",
	"connection.closed": "client_properties[] name node pid",
	"connection.created": "auth_mechanism channel_max# client_properties[] connected_at# frame_max# host name node peer_cert_issuer " +
		"peer_cert_serial_number peer_cert_subject peer_cert_validity peer_host peer_port# pid port# protocol ssl? ssl_cipher ssl_hash " +
		"ssl_key_exchange ssl_protocol timeout# type user vhost by",
	"consumer.created":   "ack_required? arguments[] channel consumer_tag exclusive? prefetch_count# queue vhost by",
	"consumer.deleted":   "channel consumer_tag queue vhost by",
	"exchange.created":   "arguments[] auto_delete? durable? internal? name policy type vhost by",
	"exchange.deleted":   "name vhost by",
	"permission.created": "configure read user vhost write by", "permission.deleted": "user vhost by",
	"topic.permission.created": "exchange read user vhost write by", "topic.permission.deleted": "user vhost by",
	"policy.set": policyHeaders, "policy.cleared": "name vhost by", "operator.policy.cleared": "name vhost by",
	"queue.created":        "arguments[] auto_delete? durable? exclusive? name type vhost by",
	"queue.deleted":        "name type vhost by",
	"queue.policy.updated": policyHeaders + " type", "queue.policy.cleared": "name type vhost by",
	"user.authentication.success": loginHeaders, "user.authentication.failure": loginHeaders + " error",
	"user.created": "name by", "user.deleted": "name by", "user.password.changed": "name by", "user.tags.set": "name tags[] by",
	"vhost.created": vhostHeaders, "vhost.updated": vhostHeaders, "vhost.deleted": "name by",
}

func headerTypes(h amqp091.Table) (types []string) {
	suffixes := map[string]string{"string": "", "int64": "#", "bool": "?", "[]interface {}": "[]", "amqp091.Table": "{}"}
	for name, value := range h {
		suffix, known := suffixes[fmt.Sprintf("%T", value)]
		if !known {
			suffix = fmt.Sprintf("(%T)", value)
		}
		types = append(types, strings.Replace(name, "user_who_performed_action", "by", 1)+suffix)
	}
	return slices.Sorted(slices.Values(types))
}

// eventWatcher reads the queue "events" on a separate connection.
type eventWatcher struct {
	*linktest.Cluster
	t           *testing.T
	ch          *amqp091.Channel
	lastHeaders map[string]amqp091.Table // by routing key
}

func withEventWatcher(t *testing.T, nodes int, keys string, test func(w *eventWatcher)) {
	configure := func(_ int, c *settings.Config) {
		c.Events, c.STOMP.Listen = true, strings.Replace(c.AMQPListen, ":5672", fmt.Sprint(":", stompPort), 1)
	}
	linktest.RunWith(t, []int{nodes}, configure, func(t *testing.T, c []*linktest.Cluster) {
		w := &eventWatcher{Cluster: c[0], t: t, ch: c[0].Channel(), lastHeaders: map[string]amqp091.Table{}}
		must(w.ch.QueueDeclare("events", true, false, false, false, nil))
		for key := range strings.FieldsSeq(keys) {
			check(w.ch.QueueBind("events", key, meta.EventExchange, false, nil))
		}
		w.takeEvents()
		test(w)
	})
}

// takeEvents returns the events so far as "KEY OBJECT ACTOR", and checks the format of each.
func (w *eventWatcher) takeEvents() (events []string) {
	w.t.Helper()
	<-time.After(time.Second)
	for {
		d, ok, err := w.ch.Get("events", true)
		check(err)
		if !ok {
			return events
		}
		if shape, known := wantHeaders[d.RoutingKey]; known {
			want := slices.Sorted(strings.FieldsSeq(shape + " timestamp_in_ms#"))
			if got := headerTypes(d.Headers); !slices.Equal(got, want) {
				w.t.Errorf("%s has the headers\n%v, want\n%v", d.RoutingKey, got, want)
			}
		}
		if d.Exchange != meta.EventExchange || d.DeliveryMode != amqp091.Persistent || d.Timestamp.IsZero() || len(d.Body) > 0 ||
			strings.Contains(fmt.Sprint(d.Headers), secret) {
			w.t.Errorf("malformed event: %+v", d)
		}
		w.lastHeaders[d.RoutingKey] = d.Headers
		events = append(events, summarizeEvent(&d))
	}
}

func summarizeEvent(d *amqp091.Delivery) string {
	words := []string{d.RoutingKey}
	if kind, _, _ := strings.Cut(d.RoutingKey, "."); kind != "connection" && kind != "channel" {
		for _, name := range []string{"name", "destination_name", "queue", "user", "source", "user_who_performed_action"} {
			if value, _ := d.Headers[name].(string); value != "" {
				words = append(words, value)
			}
		}
	}
	return strings.Join(words, " ")
}

func (w *eventWatcher) wantEvents(want ...string) {
	w.t.Helper()
	if got := w.takeEvents(); !slices.Equal(got, want) {
		w.t.Errorf("got the events\n%q, want\n%q", got, want)
	}
}

func (w *eventWatcher) put(path string, body linktest.Object) {
	w.Do(http.MethodPut, "/api/"+path, body, nil)
}
func (w *eventWatcher) delete(path string) { w.Do(http.MethodDelete, "/api/"+path, nil, nil) }

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func TestChangeOfAQueueIsNeitherDeletionNorCreation(t *testing.T) {
	withEventWatcher(t, 1, "queue.# binding.#", func(w *eventWatcher) {
		const path = "/api/warren/queues/%2F/q/"
		must(w.ch.QueueDeclare("q", false, false, false, false, nil))
		check(w.ch.QueueBind("q", "k", "amq.direct", false, nil))
		w.takeEvents()

		w.Do(http.MethodPost, path+"change", linktest.Object{"set": linktest.Object{"x-max-length": 5}}, nil)
		w.wantEvents("queue.updated q guest")
		if got := w.lastHeaders["queue.updated"]["arguments"].([]any); !slices.Contains(got, `{<<"x-max-length">>,long,5}`) {
			w.t.Errorf("arguments = %q, want the new ones", got)
		}

		// A relocation ends without its requester.
		w.Do(http.MethodPost, path+"change", linktest.Object{"durable": true}, nil)
		w.wantEvents("queue.updated q rmq-internal")

		must(w.ch.QueueDeclare("q", false, false, false, false, nil))
		w.Do(http.MethodPost, path+"finish-change", linktest.Object{}, nil)
		w.wantEvents()
	})
}

func TestTopologyEventsIncludeImplicitDeletions(t *testing.T) {
	withEventWatcher(t, 1, "queue.# exchange.# binding.#", func(w *eventWatcher) {
		conn := w.Connect()
		ch := must(conn.Channel())
		check(ch.ExchangeDeclare("x", "topic", true, true, false, false, nil))
		for range 2 {
			must(ch.QueueDeclare("own", false, false, true, false, amqp091.Table{"x-max-length": int32(5)}))
			check(ch.QueueBind("own", "k", "x", false, nil))
		}
		w.wantEvents("exchange.created x guest", "queue.created own guest", "binding.created own guest")
		if got := w.lastHeaders["queue.created"]["arguments"].([]any); !slices.Contains(got, `{<<"x-max-length">>,signedint,5}`) {
			w.t.Errorf("arguments = %q, want x-max-length as an Erlang term", got)
		}

		must(ch.QueueDeclare("auto", true, true, false, false, nil))
		must(ch.Consume("auto", "tag", false, false, false, false, nil))
		check(ch.Cancel("tag", false))
		w.wantEvents("queue.created auto guest", "queue.deleted auto rmq-internal")

		check(conn.Close())
		w.wantEvents("queue.deleted own rmq-internal", "binding.deleted own rmq-internal", "exchange.deleted x rmq-internal")
	})
}

func TestAdministrativeEvents(t *testing.T) {
	withEventWatcher(t, 1, "#", func(w *eventWatcher) {
		w.put("vhosts/v", linktest.Object{})
		if got := w.takeEvents(); !slices.Contains(got, "vhost.created v guest") || !slices.Contains(got, "exchange.created amq.topic guest") {
			w.t.Errorf("a new vhost has the events %q", got)
		}
		w.put("vhosts/v", linktest.Object{"description": "d"})
		w.put("users/u", linktest.Object{"password": secret, "tags": "management"})
		w.put("users/u", linktest.Object{"password": secret + "2", "tags": "management"})
		w.put("permissions/v/u", linktest.Object{"configure": "", "write": "", "read": ".*"})
		w.put("topic-permissions/v/u", linktest.Object{"exchange": "amq.topic", "write": "a", "read": "b"})
		w.delete("users/u")
		w.wantEvents("vhost.updated v guest", "user.created u guest", "user.tags.set u guest", "user.password.changed u guest",
			"permission.created u guest", "topic.permission.created u guest",
			"permission.deleted u guest", "topic.permission.deleted u guest", "user.deleted u guest")

		w.put("queues/v/q", linktest.Object{"durable": true})
		for _, path := range []string{"policies/v/p", "operator-policies/v/p"} {
			w.put(path, linktest.Object{"pattern": "^q$", "definition": linktest.Object{"max-length": 3}})
			w.delete(path)
		}
		w.wantEvents("queue.created q guest",
			"policy.set p guest", "queue.policy.updated q guest", "policy.cleared p guest", "queue.policy.cleared q guest",
			"parameter.set p guest", "policy.set p guest", "queue.policy.updated q guest",
			"parameter.cleared p guest", "operator.policy.cleared p guest", "queue.policy.cleared q guest")

		w.put("global-parameters/g", linktest.Object{"value": secret})
		w.delete("global-parameters/g")
		w.put("vhost-limits/v/max-queues", linktest.Object{"value": 9})
		w.wantEvents("parameter.set g guest", "parameter.cleared g guest", "parameter.set limits guest", "vhost.limits.set limits guest")

		w.put("parameters/federation-upstream/v/up", linktest.Object{"value": linktest.Object{"uri": "amqp://u:" + secret + "@192.0.2.1"}})
		w.wantEvents("parameter.set up guest")

		w.delete("vhosts/v")
		got := w.takeEvents()
		for _, want := range []string{"queue.deleted q guest", "exchange.deleted amq.topic guest", "parameter.cleared up guest", "vhost.deleted v guest"} {
			if !slices.Contains(got, want) {
				w.t.Errorf("the events of a deleted vhost lack %q: %q", want, got)
			}
		}
	})
}

func TestAlarmEvents(t *testing.T) {
	withEventWatcher(t, 1, "alarm.*", func(w *eventWatcher) {
		setDiskLimit := func(size string) {
			w.Do(http.MethodPost, api.ControlPath, api.Request{Verb: "set_disk_free_limit", Args: []string{size}}, nil)
		}
		setDiskLimit("1000000GB")
		w.wantEvents("alarm.set disk")
		setDiskLimit("1")
		w.wantEvents("alarm.cleared disk")
	})
}

func TestAMQPAndSTOMPClientEvents(t *testing.T) {
	withEventWatcher(t, 1, "user.# connection.* channel.* consumer.*", func(w *eventWatcher) {
		must(w.ch.QueueDeclare("q", true, false, false, false, nil))
		lifecycleEvents := []string{
			"user.authentication.success guest", "connection.created", "channel.created", "consumer.created q guest",
			"consumer.deleted q guest", "channel.closed", "connection.closed",
		}
		conn := w.Connect()
		must(must(conn.Channel()).Consume("q", "tag", false, false, false, false, nil))
		check(conn.Close())
		w.wantEvents(lifecycleEvents...)
		channel := w.lastHeaders["channel.created"]
		if channel["connection"] != w.lastHeaders["connection.closed"]["pid"] || channel["pid"] != w.lastHeaders["consumer.deleted"]["channel"] {
			w.t.Errorf("the identifiers do not match: %v", w.lastHeaders)
		}

		stomp := must(w.Dial(w.t.Context(), w.Node(0), stompPort))
		must(io.WriteString(stomp, "CONNECT\nlogin:guest\npasscode:guest\n\n\x00SUBSCRIBE\ndestination:/amq/queue/q\nreceipt:r\n\n\x00"))
		for frames, n := bufio.NewReader(stomp), 0; n < 2; n++ {
			must(frames.ReadString(0))
		}
		check(stomp.Close())
		w.wantEvents(lifecycleEvents...)

		_, err := amqp091.DialConfig("amqp://intruder:"+secret+"@simulated/", amqp091.Config{
			Dial: func(string, string) (net.Conn, error) { return w.DialAMQP(w.t.Context(), w.Node(0)) },
		})
		if err == nil {
			w.t.Fatal("an unknown user logged in")
		}
		w.wantEvents("user.authentication.failure intruder")
	})
}

func TestClientsCannotForgeEvents(t *testing.T) {
	withEventWatcher(t, 1, "forged", func(w *eventWatcher) {
		check(w.ch.ExchangeBind(meta.EventExchange, "", "amq.fanout", false, nil))
		check(w.ch.ExchangeDeclare("detour", "direct", true, false, false, false, amqp091.Table{"alternate-exchange": meta.EventExchange}))
		w.DeclareQueue("forged", amqp091.Table{"x-message-ttl": 0, "x-dead-letter-exchange": meta.EventExchange})
		for _, exchange := range []string{"amq.fanout", "detour", ""} {
			w.Publish(exchange, "forged", "m")
		}
		ch := w.Channel()
		closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
		check(ch.Publish(meta.EventExchange, "forged", false, false, amqp091.Publishing{}))
		if err := <-closed; err.Code != amqp091.AccessRefused {
			w.t.Errorf("publishing to the event exchange: got %v, want ACCESS_REFUSED", err)
		}
		w.wantEvents()
	})
}

// Each node restarts in turn and replays the metadata log, which must not publish the events again.
func TestEachChangeIsPublishedOnceAcrossRestarts(t *testing.T) {
	withEventWatcher(t, 3, "queue.created", func(w *eventWatcher) {
		var want []string
		for w.Via = range 3 {
			name := fmt.Sprint("q", w.Via)
			w.DeclareQueue(name, nil)
			want = append(want, "queue.created "+name+" guest")
			<-time.After(time.Second)
			w.Kill(w.Node(w.Via))()
			check(w.Heal())
		}
		w.ch = w.Channel()
		w.wantEvents(want...)
	})
}

func TestExchangeCreatedOnlyWhenEnabled(t *testing.T) {
	configure := func(cluster int, c *settings.Config) { c.Events, c.EventVHost = cluster == 1, "audit" }
	linktest.RunWith(t, []int{1, 1}, configure, func(t *testing.T, c []*linktest.Cluster) {
		vhostsWithExchange := func(c *linktest.Cluster) string {
			var all []struct{ Name, VHost string }
			c.Do(http.MethodGet, "/api/exchanges", nil, &all)
			found := map[string]bool{}
			for _, x := range all {
				if x.Name == meta.EventExchange {
					found[x.VHost] = true
				}
			}
			return strings.Join(slices.Sorted(maps.Keys(found)), " ")
		}
		if whenDisabled, whenEnabled := vhostsWithExchange(c[0]), vhostsWithExchange(c[1]); whenDisabled != "" || whenEnabled != "audit" {
			t.Errorf("the exchange is in %q if disabled, and in %q if enabled", whenDisabled, whenEnabled)
		}
		c[1].Do(http.MethodDelete, "/api/vhosts/audit", nil, nil)
		c[1].Do(http.MethodPut, "/api/vhosts/audit", linktest.Object{}, nil)
		c[1].Await("the exchange to be declared again", func() bool { return vhostsWithExchange(c[1]) == "audit" })
	})
}
