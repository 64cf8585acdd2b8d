package management

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/fsm/acceptance"
	"warren/internal/simtime"
	"warren/management/api"
	"warren/management/link"
	"warren/node/nodetest"
	"warren/node/settings"
	"warren/test/harness/client"
)

// persona is a user with one tag. Its password is its name. All personas have permissions in homevh and
// sidevh, and none in farvh. A restricted persona's permissions match the names that start with "own".
type persona struct {
	name, tag string
	external  bool // known to an HTTP backend, not to the cluster
}

func personas() []persona {
	return []persona{
		{name: "untagged"}, {name: "restricted", tag: "restricted-management"}, {name: "manager", tag: "management"},
		{name: "maker", tag: "policymaker"}, {name: "monitor", tag: "monitoring"}, {name: "keeper", tag: "administrator:homevh"},
		{name: "root", tag: "administrator"}, {"out-restricted", "restricted-management", true}, {"out-keeper", "administrator:homevh", true},
		{"out-root", "administrator", true},
	}
}

// scope is the target of a request: a vhost, and the name prefixes of one or two objects in it.
type scope struct{ vhost, firstPrefix, secondPrefix string }

// The primary and secondary scopes are accessible to all personas. Restricted personas cannot access the
// hidden scope, and no persona has permissions in the forbidden scope.
func primaryScope() scope   { return scope{"homevh", "own1", "own1"} }
func secondaryScope() scope { return scope{"sidevh", "own2", "own2"} }
func hiddenScope() scope    { return scope{"homevh", "hidden", "hidden"} }
func forbiddenScope() scope { return scope{"farvh", "far", "far"} }

// The following methods model each role's access, as described in docs/reference/http-api.md and
// docs/reference/permissions.md.

func (r persona) isAdmin() bool      { return r.tag == "administrator" }
func (r persona) isMonitor() bool    { return r.isAdmin() || r.tag == "monitoring" }
func (r persona) isRestricted() bool { return r.tag == "restricted-management" }

func (r persona) always(scope) bool           { return true }
func (r persona) canAccessVHost(p scope) bool { return r.isAdmin() || p.vhost != "farvh" }
func (r persona) canListVHost(p scope) bool   { return r.isMonitor() || r.canAccessVHost(p) }
func (r persona) canAdminister(p scope) bool  { return r.isAdmin() || r.tag == "administrator:"+p.vhost }
func (r persona) canSeeClients(p scope) bool  { return r.isMonitor() || r.canAdminister(p) }
func (r persona) canAudit(p scope) bool       { return r.canSeeClients(p) && r.canAccessVHost(p) }
func (r persona) canUseObjects(p scope) bool  { return r.canSeeObjects(p) && p.vhost != "farvh" }

func (r persona) canSetPolicies(p scope) bool {
	return r.canAdminister(p) || r.tag == "policymaker" && r.canAccessVHost(p)
}

func (r persona) canTrace(p scope) bool { return r.canAccessVHost(p) && !r.isRestricted() }

func (r persona) canSeeObjects(p scope) bool {
	return r.canAccessVHost(p) && (!r.isRestricted() || p.firstPrefix != "hidden" && p.secondPrefix != "hidden")
}

// rolesFixture is a node with the personas and the objects of some scopes.
type rolesFixture struct {
	*nodetest.Node
	clients map[string]*amqp091.Connection // by a scope's first prefix
	moves   map[string]string              // move IDs, by the same key
	streams map[string]net.Conn            // stream protocol connections, by the same key
}

// externalBackend is the HTTP backend for the external personas.
func externalBackend(w http.ResponseWriter, r *http.Request) {
	q, reply := r.URL.Query(), "deny"
	for _, who := range personas() {
		name := q.Get("name")
		switch {
		case !who.external || who.name != q.Get("username") || q.Get("vhost") == "farvh":
		case r.URL.Path == "/user":
			reply = "allow " + who.tag
		case r.URL.Path != "/resource" || !who.isRestricted() || strings.HasPrefix(name, "own") || name == "amq.default":
			reply = "allow"
		}
	}
	fmt.Fprint(w, reply)
}

func startRolesFixture(t *testing.T) *rolesFixture {
	backend := httptest.NewServer(http.HandlerFunc(externalBackend))
	t.Cleanup(backend.Close)
	cfg := nodetest.SingleNodeConfig(t, "one")
	cfg.AuthBackends = []settings.AuthStep{{Authn: settings.AuthInternal}, {Authn: settings.AuthCache}}
	cfg.CachedLogins.Backend = settings.AuthStep{Authn: settings.AuthHTTP}
	cfg.HTTPLogins.User, cfg.HTTPLogins.VHost = backend.URL+"/user", backend.URL+"/vhost"
	cfg.HTTPLogins.Resource, cfg.HTTPLogins.Topic = backend.URL+"/resource", backend.URL+"/topic"
	cfg.Stream.Listen, cfg.MQTT.Listen = "127.0.0.1:0", "127.0.0.1:0"
	cfg.Restrictions.MetricNamesLogin = true
	b := &rolesFixture{nodetest.Start(t, cfg).AwaitReady(), map[string]*amqp091.Connection{}, map[string]string{}, map[string]net.Conn{}}
	b.populate(primaryScope())
	b.populate(secondaryScope())
	for _, who := range personas() {
		if who.external {
			continue
		}
		pattern := ".*"
		if who.isRestricted() {
			pattern = "^(own|amq.default$)"
		}
		b.mustSend("PUT", "/api/users/"+who.name, fmt.Sprintf(`{"password":%q,"tags":%q}`, who.name, who.tag))
		for _, p := range []scope{primaryScope(), secondaryScope()} {
			b.mustSend("PUT", "/api/permissions/"+p.vhost+"/"+who.name, fmt.Sprintf(`{"configure":%[1]q,"write":%[1]q,"read":%[1]q}`, pattern))
		}
	}
	return b
}

type response struct {
	status int
	body   string
}

func (r response) String() string { return fmt.Sprint(r.status, " ", r.body) }

func (b *rolesFixture) send(user, method, path, body string) response {
	b.T.Helper()
	server := b.API(user)
	if !simtime.Active() {
		server.Web = http.DefaultClient // reuses its connections
	}
	got := server.Do(b.T, method, path, body)
	return response{got.StatusCode, string(got.Body)}
}

// mustSend sends a request as guest, an administrator with all permissions.
func (b *rolesFixture) mustSend(method, path, body string) string {
	b.T.Helper()
	got := b.send("guest", method, path, body)
	if got.status >= 300 {
		b.T.Fatalf("%s %s: %v", method, path, got)
	}
	return got.body
}

// scopeDefinitions is a definitions file with the objects of a scope.
const scopeDefinitions = `{
"vhosts": [{"name": "{vhost}"}],
"permissions": [
	{"user": "guest", "vhost": "{vhost}", "configure": ".*", "write": ".*", "read": ".*"},
	{"user": "{user}", "vhost": "{vhost}", "configure": ".*", "write": ".*", "read": ".*"}],
"topic_permissions": [{"user": "{user}", "vhost": "{vhost}", "exchange": "amq.topic", "write": "a", "read": "a"}],
"policies": [{"vhost": "{vhost}", "name": "{vhost}-policy", "pattern": "none", "apply-to": "all", "priority": 0, "definition": {"max-length": 5}},
	{"vhost": "{vhost}", "name": "replayable", "pattern": "[.]q$", "apply-to": "queues", "definition": {"keep-acknowledged": "1h"}},
	{"vhost": "{vhost}", "name": "federated", "pattern": "^amq.match$", "apply-to": "exchanges", "definition": {"federation-upstream": "up"}}],
"parameters": [
	{"vhost": "{vhost}", "component": "federation-upstream", "name": "up", "value": {"uri": "amqp:///absent", "reconnect-delay": 3600}},
	{"vhost": "{vhost}", "component": "shovel", "name": "{vhost}-policy",
		"value": {"src-uri": "amqp:///absent", "src-queue": "a", "dest-uri": "amqp:///absent", "dest-queue": "b", "reconnect-delay": 0}},
	{"vhost": "{vhost}", "component": "vhost-limits", "name": "limits", "value": {"max-queues": 99}},
	{"vhost": "{vhost}", "component": "operator_policy", "name": "{vhost}-policy",
		"value": {"pattern": "none", "apply-to": "queues", "priority": 0, "definition": {"max-length": 5}}}],
"queues": [
	{"vhost": "{vhost}", "name": "{first}.q", "durable": true, "auto_delete": false, "arguments": {"x-queue-type": "quorum"}},
	{"vhost": "{vhost}", "name": "{first}.s", "durable": true, "auto_delete": false, "arguments": {"x-queue-type": "stream"}},
	{"vhost": "{vhost}", "name": "{first}.idle", "durable": true, "auto_delete": false, "arguments": {}}],
"exchanges": [
	{"vhost": "{vhost}", "name": "{first}.x", "type": "x-delayed-message", "durable": true, "auto_delete": false, "arguments": {"x-delayed-type": "direct"}},
	{"vhost": "{vhost}", "name": "{first}.y", "type": "fanout", "durable": true, "auto_delete": false, "arguments": {}}],
"bindings": [
	{"vhost": "{vhost}", "source": "{first}.x", "destination": "{first}.q", "destination_type": "queue", "routing_key": "k", "arguments": {}},
	{"vhost": "{vhost}", "source": "{first}.y", "destination": "{first}.q", "destination_type": "queue", "routing_key": "k", "arguments": {}},
	{"vhost": "{vhost}", "source": "{first}.x", "destination": "{first}.y", "destination_type": "exchange", "routing_key": "k", "arguments": {}}]}`

// populate creates whatever a scope lacks: its definitions, a message of each kind, a move, an
// entry of the trash, an acceptance, and a client with a consumer.
func (b *rolesFixture) populate(p scope) {
	b.T.Helper()
	must := func(method, path, body string) string {
		return b.mustSend(method, b.expand(path, p), b.expand(body, p))
	}
	if b.Broker.View().User(p.vhost+"-client") == nil {
		must("PUT", "/api/users/{user}", `{"password":"{user}","tags":""}`)
	}
	must("POST", "/api/definitions", scopeDefinitions)
	nodetest.Await(b.T, "the links to fail", func() bool { // so that their errors are recorded
		return strings.Count(must("GET", "/api/warren/links/{vhost}?columns=state", ""), api.LinkTerminated) == 2
	})
	if b.firstPosition(p, queuedMessages) == "" {
		must("POST", "/api/exchanges/{vhost}/{first}.y/publish", `{"routing_key":"k","properties":{},"payload":"{first}.text","payload_encoding":"string"}`)
	}
	if b.firstPosition(p, scheduledMessages) == "" {
		must("POST", "/api/exchanges/{vhost}/{first}.y/publish", scheduledPublish)
	}
	if b.firstPosition(p, delayedMessages) == "" {
		must("POST", "/api/exchanges/{vhost}/{first}.x/publish", `{"routing_key":"{first}.key","properties":{"headers":{"x-delay":3600000}},"payload":"","payload_encoding":"string"}`)
	}
	if b.moves[p.firstPrefix] == "" {
		b.moves[p.firstPrefix] = b.runMove(p, `{"delete":true,"search":"no such text"}`)
	}
	if b.trashID(p) == missingTrashID {
		must("PUT", "/api/queues/{vhost}/{first}.gone", `{"durable":true}`)
		must("DELETE", "/api/queues/{vhost}/{first}.gone", "")
	}
	must("POST", "/api/warren/acceptances", `{"kind":"no_consumer","vhost":"{vhost}","object":"{first}.idle"}`)
	if c := b.clients[p.firstPrefix]; c == nil || c.IsClosed() {
		b.clients[p.firstPrefix] = b.connect(p.vhost+"-client", p.vhost, p.firstPrefix+".idle")
	}
	if b.streams[p.firstPrefix] == nil {
		b.streams[p.firstPrefix] = b.openStreamClient(p)
	}
	if !strings.Contains(must("GET", "/api/warren/mqtt/sessions/{vhost}", ""), "device") || !strings.Contains(must("GET", "/api/warren/mqtt/retained/{vhost}", ""), "text") {
		b.populateMQTT(p)
	}
}

// populateMQTT leaves an offline session and a retained message in a scope's vhost.
func (b *rolesFixture) populateMQTT(p scope) {
	user := p.vhost + "-client"
	c := nodetest.MustConnectMQTT(b.T, b.DialMQTT(), nodetest.PersistentConnect("device", p.vhost+":"+user, user))
	nodetest.RetainMQTT(b.T, c, "a", "retained text")
	c.Conn.Close()
	nodetest.Await(b.T, "the MQTT client to be offline", func() bool {
		return !strings.Contains(b.mustSend("GET", "/api/warren/mqtt/sessions/"+p.vhost, ""), `"connected":true`) &&
			!strings.Contains(b.mustSend("GET", "/api/connections", ""), "MQTT")
	})
}

// runMove runs a move from a scope's queue to completion.
func (b *rolesFixture) runMove(p scope, body string) (id string) {
	var m api.Move
	b.decode(b.mustSend("POST", b.expand("/api/warren/queues/{vhost}/{first}.q/moves", p), body), &m)
	nodetest.Await(b.T, "the move to end", func() bool { current, _ := b.Source.API.Moves.Move(b.T.Context(), m.ID); return current.Ended() })
	return m.ID
}

// connect opens a connection with a consumer. It has the heartbeat that the node proposes, because with the
// client's default, a pause of a few seconds ends it.
func (b *rolesFixture) connect(user, vhost, queue string) *amqp091.Connection {
	b.T.Helper()
	c := client.Connect(b.T, fmt.Sprintf("amqp://%[1]s:%[1]s@%s/%s?heartbeat=0", user, b.AMQP, vhost))
	ch, err := c.Channel()
	if err == nil {
		_, err = ch.Consume(queue, "tag", true, false, false, false, nil)
	}
	if err != nil {
		b.T.Fatal(err)
	}
	return c
}

func (b *rolesFixture) decode(text string, into any) {
	b.T.Helper()
	if err := json.Unmarshal([]byte(text), into); err != nil {
		b.T.Fatalf("%v in %s", err, text)
	}
}

// The lists of a scope's messages.
const (
	queuedMessages    = "/api/warren/queues/{vhost}/{first}.q/messages"
	scheduledMessages = "/api/warren/queues/{vhost}/{first}.q/scheduled"
	delayedMessages   = "/api/warren/delayed/{vhost}/{first}.x"
)

const scheduledPublish = `{"routing_key":"k","properties":{"headers":{"x-opt-delivery-time":"2200-01-01T00:00Z"}},"payload":"","payload_encoding":"string"}`

// listOf returns the list whose positions a path takes.
func listOf(path string) string {
	switch {
	case strings.Contains(path, "/delayed/"):
		return delayedMessages
	case strings.Contains(path, "/scheduled/"):
		return scheduledMessages
	}
	return queuedMessages
}

// firstPosition returns the position of the first message in one of a scope's lists, or "" if it has none.
func (b *rolesFixture) firstPosition(p scope, list string) string {
	path := strings.NewReplacer("{vhost}", p.vhost, "{first}", p.firstPrefix).Replace(list)
	var page struct {
		Items []struct {
			Position json.Number
			State    string
		}
	}
	b.decode(b.send("guest", "GET", path, "").body, &page)
	for _, m := range page.Items {
		if m.State != "leaving" && m.State != "scheduled" {
			return m.Position.String()
		}
	}
	return ""
}

const missingTrashID = "000000000001"

// trashID returns the ID of the entry for a scope's deleted queue.
func (b *rolesFixture) trashID(p scope) string {
	for e := range b.Broker.View().Trash() {
		if e.VHost == p.vhost && e.Name == p.firstPrefix+".gone" && !e.Ended {
			return e.ID.String()
		}
	}
	return missingTrashID
}

func connectionName(c *amqp091.Connection) string {
	if c == nil {
		return "none"
	}
	return url.PathEscape(c.LocalAddr().String() + " -> " + c.RemoteAddr().String())
}

// expand replaces the placeholders in braces with a scope's names.
func (b *rolesFixture) expand(text string, p scope) string {
	if !strings.Contains(text, "{") {
		return text
	}
	connection := connectionName(b.clients[p.firstPrefix])
	if strings.Contains(text, "{position}") {
		text = strings.ReplaceAll(text, "{position}", cmp.Or(b.firstPosition(p, listOf(text)), "1"))
	}
	_, port, _ := strings.Cut(b.AMQP, ":")
	return strings.NewReplacer(
		"{vhost}", p.vhost, "{first}", p.firstPrefix, "{second}", p.secondPrefix, "{user}", p.vhost+"-client", "{id}", cmp.Or(b.moves[p.firstPrefix], "none"),
		"{queue}", p.secondPrefix+".q", "{exchange}", p.firstPrefix+".x", "{source}", p.firstPrefix+".x", "{destination}", p.secondPrefix+".y", "{key}", "k",
		"connections/{name}", "connections/"+connection, "channels/{name}", "channels/"+connection+"%20(1)",
		"{stream}", p.secondPrefix+".s", "{connection}", url.PathEscape(streamConnectionName(b.streams[p.firstPrefix])),
		"{acceptance}", acceptance.Target{Kind: "no_consumer", VHost: p.vhost, Object: p.firstPrefix + ".idle"}.ID(),
		"{entry}", b.trashID(p), "{client_id}", "device", "{topic}", "a", "{component}", "vhost-limits", "{limit}", "max-queues",
		"{link}", link.Handle(api.LinkID{Kind: link.ExchangeFederation, VHost: p.vhost, Name: "amq.match", Upstream: "up"}),
		"global-parameters/{name}", "global-parameters/shared", "{name}", p.vhost+"-policy",
		"{node}", "one", "{port}", port, "{protocol}", "amqp", "{within}", "1", "{unit}", "days", "{size}", "1", "{pattern}", "q", "{password}", "x",
	).Replace(strings.NewReplacer(
		"{component}/{vhost}/{name}", "vhost-limits/{vhost}/limits", "{user}/{exchange}", "{user}/amq.topic",
		"super-streams/{vhost}/{name}", "super-streams/{vhost}/{first}.super",
	).Replace(text))
}

// snapshotState returns everything that a refused request could have changed.
func (b *rolesFixture) snapshotState() string {
	parts := []string{fmt.Sprint(len(b.Broker.View().Audits()))}
	for _, path := range []string{"definitions", "queues?columns=name,messages", "warren/moves", "warren/trash", "warren/acceptances"} {
		parts = append(parts, b.mustSend("GET", "/api/"+path, ""))
	}
	clientName := regexp.MustCompile(`[\d.:]+ -> [\d.:]+`) // the connection of a link that retries comes and goes
	parts = append(parts, clientName.FindAllString(b.mustSend("GET", "/api/connections?columns=name", ""), -1)...)
	for _, p := range []scope{primaryScope(), secondaryScope(), hiddenScope(), forbiddenScope()} {
		parts = append(parts, b.firstPosition(p, queuedMessages), b.firstPosition(p, scheduledMessages), b.firstPosition(p, delayedMessages))
	}
	return strings.Join(parts, "\n")
}

// isVolatileEvent reports whether an entry of the timeline appears as the test runs, whatever objects exist: the periodic
// examination finds the failing links, and administrators see the test's own refused requests.
func isVolatileEvent(entry any, a attempt) bool {
	e, _ := entry.(map[string]any)
	return e["reason"] == "link_failed" || e["kind"] == "client_error" && a.who.canAdminister(primaryScope())
}

// withoutVolatileFields removes the response fields that change over time, and the cluster's churn counters,
// which RabbitMQ shows to every role.
func withoutVolatileFields(r response, a attempt) response {
	r.body = regexp.MustCompile(`Searched from [^"]*`).ReplaceAllString(r.body, "Searched") // an age counts back from now
	r.body = regexp.MustCompile(`no entry \w+`).ReplaceAllString(r.body, "no entry")        // the ID is that of the request

	var v any
	if json.Unmarshal([]byte(r.body), &v) != nil {
		return r
	}
	volatile := []string{"connection_created", "connection_closed", "channel_created", "channel_closed", "Commit Index", "Last Applied", "Last Log Index", "Last Written",
		"idle_since", "consumer_utilisation", "consumer_capacity", "oldest_message_age", "backlog_trend", "backlog_rate", "time_to_empty", "cursor", "rate_out"}
	if !a.who.isRestricted() || strings.Contains(a.path, "/connections") {
		volatile = append(volatile, "churn_rates", "recv_oct", "send_oct", "send_pend")
	}
	var prune func(any)
	prune = func(v any) {
		switch v := v.(type) {
		case []any:
			for _, item := range v {
				prune(item)
			}
		case map[string]any:
			if v["headline"] != nil { // a whole diagnosis depends on the last minute's samples
				clear(v)
			}
			for _, key := range []string{"events", "rows"} {
				if events, ok := v[key].([]any); ok {
					v[key] = slices.DeleteFunc(events, func(e any) bool { return isVolatileEvent(e, a) })
				}
			}
			if a.path == "doctor" && a.who.canAdminister(a.scope) { // the test's refused requests become incidents
				delete(v, "warning")
			}
			if v["in_doubt"] != nil { // a failed link changes its state with each attempt to reconnect
				for _, key := range []string{"state", "status", "last_error_at"} {
					delete(v, key)
				}
			}
			for key, item := range v {
				prune(item)
				if key == "rate" || slices.Contains(volatile, key) {
					delete(v, key)
				}
			}
		}
	}
	prune(v)
	text, _ := json.Marshal(v) // it came from JSON
	return response{r.status, string(text)}
}
