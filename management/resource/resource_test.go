package resource

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/budget"
	"warren/management/command"
	"warren/management/definitions"
	"warren/management/diagnosis"
	"warren/management/flowmap"
	"warren/management/managementtest"
	"warren/management/timeline"
	"warren/mq"
)

// fakeNode is a managementtest.Node, or a type that overrides some of its methods.
type fakeNode interface {
	command.Metadata
	command.Clients
	command.Mover
	command.Explainer
	Status
	History
	Queues
	Messages
	Commands() *command.Node
	Doctor() *diagnosis.Doctor
	Timeline() *timeline.Service
	Environment() []api.Setting
	Restrictions() api.Restrictions
	Note(mq.Event)
	Refusals(context.Context) []api.Refusal
}

func servicesOf(n fakeNode) Node {
	return Node{
		Metadata: n, Clients: n, Moves: n, Explainer: n, Status: n, History: n, Queues: n, Messages: n, Doctor: n.Doctor(), Timeline: n.Timeline(),
		Environment: n.Environment, Labels: n.Environment, Restrictions: n.Restrictions, Note: n.Note, Refusals: n.Refusals,
		Links: n.Commands().Links, Streams: n.Commands().Streams, MQTT: n.Commands().MQTT, Trash: n.Commands().Trash,
		Tails: echoTails{}, Flows: func(context.Context, string) ([]flowmap.Client, bool) { return nil, true },
	}
}

// echoTails returns one message that names the subject of a tail.
type echoTails struct{}

func (echoTails) Tail(_ context.Context, _ api.Caller, req api.Tail) (api.Tailed, error) {
	var m api.TailMessage
	if req.Queue != nil {
		m.RoutingKey = req.Queue.Name
	} else {
		m.Exchange = req.Exchange.Name
	}
	return api.Tailed{Items: []api.TailMessage{m}}, nil
}

// handlerFor returns the API of a node, for an operator with the given tags.
func handlerFor(n fakeNode, user string, tags ...string) http.Handler {
	return handlerForUser(n, mq.User{Name: user, Tags: tags})
}

// handlerForUser is like handlerFor, for any user including an external one.
func handlerForUser(n fakeNode, user mq.User) http.Handler {
	return NewHandler(servicesOf(n), func(serve func(http.ResponseWriter, *http.Request, *Operator)) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			serve(w, r, &Operator{User: user})
		}
	}, &budget.Budget{}, slog.New(slog.DiscardHandler))
}

// doRequest sends a request, checks its status, and returns the decoded body.
func doRequest(t *testing.T, h http.Handler, method, path, body string, want int) any {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(body)))
	if w.Code != want {
		t.Fatalf("%s %s: %d %s, want %d", method, path, w.Code, w.Body, want)
	}
	if w.Body.Len() == 0 {
		return nil
	}
	var v any
	if err := json.Unmarshal(w.Body.Bytes(), &v); err != nil {
		t.Fatalf("%s %s: %v in %s", method, path, err, w.Body)
	}
	return v
}

func newTestNode() *managementtest.Node {
	n := &managementtest.Node{}
	n.Bootstrap()
	return n
}

// blockingNode blocks in Connections until the test releases it.
type blockingNode struct {
	*managementtest.Node
	entered, release chan struct{}
}

func (s *blockingNode) Connections(context.Context, string) []api.Connection {
	s.entered <- struct{}{}
	<-s.release
	return nil
}

func TestConcurrentRequestLimit(t *testing.T) {
	n := &blockingNode{newTestNode(), make(chan struct{}), make(chan struct{})}
	h := handlerFor(n, "guest", "administrator")
	for range requestsMax {
		go h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), "GET", "/api/connections", nil))
		<-n.entered
	}
	doRequest(t, h, "GET", "/api/connections", "", http.StatusServiceUnavailable)
	close(n.release)
}

func TestUserAndPermissionRoutes(t *testing.T) {
	n := newTestNode()
	h := handlerFor(n, "guest", "administrator")
	doRequest(t, h, "PUT", "/api/users/bob", `{"password":"x"}`, 400)
	doRequest(t, h, "PUT", "/api/users/bob", `{"password":"x","tags":"monitoring,policymaker"}`, 201)
	doRequest(t, h, "PUT", "/api/users/bob", `{"password":"x","tags":["monitoring"]}`, 204)
	u := doRequest(t, h, "GET", "/api/users/bob", "", 200).(object)
	if tags, _ := json.Marshal(u["tags"]); string(tags) != `["monitoring"]` || u["password_hash"] == "" || u["hashing_algorithm"] != "rabbit_password_hashing_sha256" {
		t.Errorf("user = %v, want the monitoring tag and a SHA-256 password hash", u)
	}
	doRequest(t, h, "PUT", "/api/permissions/%2F/bob", `{"configure":".*","write":"^q","read":""}`, 201)
	if p := doRequest(t, h, "GET", "/api/permissions/%2F/bob", "", 200).(object); p["write"] != "^q" || p["vhost"] != "/" {
		t.Errorf("permission = %v, want write ^q in vhost /", p)
	}
	doRequest(t, h, "PUT", "/api/permissions/%2F/nobody", `{"configure":"","write":"","read":""}`, 400)
	doRequest(t, h, "PUT", "/api/permissions/nowhere/bob", `{"configure":"","write":"","read":""}`, 400)
	doRequest(t, h, "DELETE", "/api/users/bob", "", 204)
	doRequest(t, h, "DELETE", "/api/users/bob", "", 404)
	doRequest(t, h, "GET", "/api/users/bob", "", 404)
}

func TestPasswordValidationSkipsHashes(t *testing.T) {
	n := newTestNode()
	n.PasswordConfig = definitions.Passwords{Algorithm: meta.HashSHA512, Validator: definitions.MinLength, BytesMin: 5}
	h := handlerFor(n, "guest", "administrator")
	doRequest(t, h, "PUT", "/api/users/bob", `{"tags":"","password":"1234"}`, 400)
	doRequest(t, h, "PUT", "/api/users/bob", `{"tags":""}`, 400) // an empty password is too short
	hash := doRequest(t, h, "POST", "/api/auth/hash_password", `{"password":"1234"}`, 200).(object)["ok"].(string)
	for _, c := range []struct {
		body, password string
		code           int
	}{{`"password_hash":"` + hash + `"`, "1234", 201}, {`"password":"12345"`, "12345", 204}, {`"password_hash":""`, "", 204}, {`"limits":{}`, "", 204}} {
		doRequest(t, h, "PUT", "/api/users/bob", `{"tags":"",`+c.body+`}`, c.code)
		if u := n.View().User("bob"); c.password != "" && (u.Algorithm != meta.HashSHA512 || !u.CheckPassword(c.password)) || c.password == "" && u.PasswordHash != "" {
			t.Errorf("%s: user has the wrong password: %+v", c.body, u)
		}
	}
}

func TestRotatePassword(t *testing.T) {
	n := newTestNode()
	h := handlerFor(n, "guest", "administrator")
	doRequest(t, h, "PUT", "/api/users/bob", `{"tags":"","password":"a"}`, 201)
	getOldPassword := func() any { return doRequest(t, h, "GET", "/api/users/bob", "", 200).(object)["old_password"] }
	for _, c := range []struct {
		body            string
		code            int
		wantOldPassword bool
	}{
		{`{}`, 400, false}, {`{"password":"b","keep_old":"x"}`, 400, false}, {`{"password":"b","keep_old":7}`, 400, false},
		{`{"password":"b","keep_old":"7d"}`, 204, true}, {`{"password":"a"}`, 204, false}, {`{"password":"b","keep_old":"forever"}`, 204, true},
	} {
		doRequest(t, h, "PUT", "/api/warren/users/bob/password", c.body, c.code)
		if got := getOldPassword(); (got != nil) != c.wantOldPassword {
			t.Errorf("%s: unexpected old password %v", c.body, got)
		}
	}
	if u := n.View().User("bob"); !u.CheckPassword("b") || !n.View().OldPassword("bob", 0).Matches("a") {
		t.Errorf("user = %+v, want password b and old password a", u)
	}
	doRequest(t, h, "PUT", "/api/users/bob", `{"tags":"management","password":"b"}`, 204)
	if u := n.View().User("bob"); getOldPassword() == nil || len(u.Tags) != 1 {
		t.Errorf("after a tag change: user = %+v, old password = %v", u, getOldPassword())
	}
	doRequest(t, h, "DELETE", "/api/warren/users/bob/old-password", "", 204)
	doRequest(t, h, "DELETE", "/api/warren/users/bob/old-password", "", 404)
	doRequest(t, h, "PUT", "/api/warren/users/nobody/password", `{"password":"b"}`, 404)
	doRequest(t, h, "DELETE", "/api/warren/users/nobody/old-password", "", 404)
}

func TestUndefinedDefaultQueueTypeIsClassic(t *testing.T) {
	h := handlerFor(newTestNode(), "guest", "administrator")
	doRequest(t, h, "PUT", "/api/vhosts/v", `{"default_queue_type":"undefined"}`, 201)
	if got := doRequest(t, h, "GET", "/api/vhosts/v", "", 200).(object)["default_queue_type"]; got != "classic" {
		t.Errorf("default_queue_type = %v, want classic", got)
	}
}

func TestVHostProtectionSurvivesUpdate(t *testing.T) {
	n := newTestNode()
	h := handlerFor(n, "guest", "administrator")
	doRequest(t, h, "PUT", "/api/vhosts/v", `{"tags":"a"}`, 201)
	doRequest(t, h, "POST", "/api/vhosts/v/deletion/protection", "", 204)
	for _, request := range [][3]string{
		{"PUT", "/api/vhosts/v", `{"description":"d","tags":["b"]}`}, {"PUT", "/api/vhosts/v", `{"tags":""}`}, {"PUT", "/api/vhosts/v", `{}`},
		{"POST", "/api/definitions", `{"vhosts":[{"name":"v","tags":["c"]}]}`},
	} {
		doRequest(t, h, request[0], request[1], request[2], 204)
		doRequest(t, h, "DELETE", "/api/vhosts/v", "", 412)
	}
	if tags, _ := json.Marshal(doRequest(t, h, "GET", "/api/vhosts/v", "", 200).(object)["tags"]); string(tags) != `["c"]` {
		t.Errorf("tags = %s, want only c", tags)
	}
	doRequest(t, h, "DELETE", "/api/vhosts/v/deletion/protection", "", 204)
	doRequest(t, h, "DELETE", "/api/vhosts/v", "", 204)
}

func TestAccessByTag(t *testing.T) {
	n := newTestNode()
	for _, tt := range []struct {
		method, path string
		tags         string
		want         int
	}{
		{"GET", "/api/users", "administrator", 200}, {"GET", "/api/users", "monitoring", 401},
		{"GET", "/api/nodes", "monitoring", 200}, {"GET", "/api/nodes", "management", 401},
		{"GET", "/api/global-parameters", "policymaker", 200}, {"GET", "/api/global-parameters", "management", 401},
		{"GET", "/api/overview", "management", 200},
		{"GET", "/api/queues/%2F", "administrator", 200}, {"GET", "/api/queues/%2F", "monitoring", 404}, // no permission there
	} {
		doRequest(t, handlerFor(n, "somebody", tt.tags), tt.method, tt.path, "", tt.want)
	}
}

func TestListPagingSortingAndColumns(t *testing.T) {
	n := newTestNode()
	for _, name := range []string{"a1", "B2", "a3", "a4", "c5"} {
		n.DeclareIn(name, 1)
	}
	h := handlerFor(n, "guest", "administrator")
	page := doRequest(t, h, "GET", "/api/queues?page=2&page_size=2&name=A&pagination=false&sort=name&sort_reverse=true&columns=name", "", 200).(object)
	want := `{"filtered_count":3,"item_count":1,"items":[{"name":"a1"}],"page":2,"page_count":2,"page_size":2,"total_count":5}`
	if got, _ := json.Marshal(page); string(got) != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	queues := doRequest(t, h, "GET", "/api/queues?sort=messages&sort_reverse=true&columns=name", "", 200).([]any)
	if len(queues) != 5 || queues[0].(object)["name"] != "B2" {
		t.Errorf("sorted by a column with equal values: %v", queues)
	}
	if queues := doRequest(t, h, "GET", "/api/queues/%2F/?name=A&columns=name", "", 200).([]any); len(queues) != 5 {
		t.Errorf("without a page there are %d queues, want all 5", len(queues))
	}
	if emptyPage := doRequest(t, h, "GET", "/api/queues?page=9", "", 200).(object); len(emptyPage["items"].([]any)) != 0 {
		t.Errorf("page after the last = %v, want no items", emptyPage)
	}
	doRequest(t, h, "GET", "/api/queues?page=0", "", 400)
	doRequest(t, h, "GET", "/api/queues?page=1&page_size=501", "", 400)
	doRequest(t, h, "GET", "/api/queues?page=1&use_regex=true&name=(", "", 400)
}

// twoLeaderNode is one of two nodes, each of which leads the queues that start with its letter.
type twoLeaderNode struct{ *managementtest.Node }

func (n twoLeaderNode) Leader(q *meta.Queue) mq.NodeID { return mq.NodeID(q.Name[:1] + "1") }

func TestSortQueuesByLeader(t *testing.T) {
	n := twoLeaderNode{newTestNode()}
	n.Apply(meta.NodePut{ID: "b1", Name: "another"})
	for _, name := range []string{"a", "b", "aa", "bb"} {
		n.DeclareIn(name, 1)
	}
	for _, column := range []string{"leader", "node"} {
		queues := doRequest(t, handlerFor(n, "guest", "administrator"), "GET", "/api/queues?columns=name&sort="+column, "", 200)
		if got, _ := json.Marshal(queues); string(got) != `[{"name":"b"},{"name":"bb"},{"name":"a"},{"name":"aa"}]` {
			t.Errorf("queues sorted by %s = %s, want b, bb, a, aa", column, got)
		}
	}
}

func TestConcurrentOverlappingColumns(t *testing.T) {
	var wg sync.WaitGroup
	for range 8 {
		n := newTestNode()
		n.Counts.NodeID, n.Cluster.Members = "a1", []api.Member{{ID: "a1", Name: "node1", Alive: true}}
		h := handlerFor(n, "guest", "administrator")
		wg.Go(func() {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/api/nodes?columns=metrics_gc_queue_length,metrics_gc_queue_length.queue_deleted", nil))
			if !strings.Contains(w.Body.String(), `"vhost_deleted":0`) {
				t.Errorf("%d %s, want the whole column", w.Code, w.Body)
			}
		})
	}
	wg.Wait()
}

func TestBindingLocationHeader(t *testing.T) {
	n := newTestNode()
	n.DeclareIn("q", 1)
	h := handlerFor(n, "guest", "administrator")
	r := httptest.NewRequestWithContext(t.Context(), "POST", "/api/bindings/%2F/e/amq.topic/q/q", strings.NewReader(`{"routing_key":"a.~/b","arguments":{"x":1}}`))
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	if w.Code != 201 || len(n.DeclaredOps) != 1 {
		t.Fatalf("%d %s, declared %q", w.Code, w.Body, n.DeclaredOps)
	}
	n.Bind("amq.topic", "q", "a.~/b", "x", int64(1))
	b := doRequest(t, h, "GET", "/api/bindings/%2F/e/amq.topic/q/"+w.Header().Get("Location"), "", 200).(object)
	if b["routing_key"] != "a.~/b" || b["destination_type"] != "queue" {
		t.Errorf("binding = %v, want a queue binding with routing key a.~/b", b)
	}
}

func TestDefinitionsETag(t *testing.T) {
	h := handlerFor(newTestNode(), "guest", "administrator")
	get := func(tag string) *httptest.ResponseRecorder {
		r := httptest.NewRequestWithContext(t.Context(), "GET", "/api/definitions?download=a%22b.json", nil)
		r.Header.Set("If-None-Match", tag)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w
	}
	w := get("")
	if w.Code != 200 || w.Header().Get("Content-Disposition") != `attachment; filename="a_b.json"` {
		t.Errorf("download = %d %v, want 200 with the file name a_b.json", w.Code, w.Header())
	}
	if w := get(w.Header().Get("ETag")); w.Code != 304 || w.Body.Len() > 0 {
		t.Errorf("%d with %d bytes, want 304", w.Code, w.Body.Len())
	}
}

func TestImportVHostDefinitionsIntoAnother(t *testing.T) {
	n := newTestNode()
	n.DeclareIn("q", 1)
	h := handlerFor(n, "guest", "administrator")
	doRequest(t, h, "PUT", "/api/vhosts/other", "", 201)
	exported, err := json.Marshal(doRequest(t, h, "GET", "/api/definitions/%2F", "", 200))
	if err != nil || strings.Contains(string(exported), `"vhost"`) {
		t.Fatalf("export = %s, %v; want no vhost fields", exported, err)
	}
	doRequest(t, h, "POST", "/api/definitions/other", string(exported), 204)
	if calls := strings.Join(n.Calls, "\n"); !strings.Contains(calls, "in other {Name:q") {
		t.Errorf("calls = %q, want q declared in vhost other", calls)
	}
	n.Calls = nil // from a whole cluster's file, only vhost-scoped entries are imported
	doRequest(t, h, "POST", "/api/definitions/other", `{"users":[{"name":"eve","tags":""}],"vhosts":[{"name":"new"}],
		"queues":[{"name":"q","vhost":"/"}],"policies":[{"name":"p","vhost":"/","pattern":"","definition":{"max-length":5}}]}`, 204)
	if v := n.View(); len(n.Calls) != 1 || !strings.Contains(n.Calls[0], "in other {Name:q") || v.Policy("other", "p") == nil || v.User("eve") != nil || v.VHost("new") != nil {
		t.Errorf("calls = %q, policy = %v; want only the queue and the policy imported, into vhost other", n.Calls, v.Policy("other", "p"))
	}
}

// JSON cannot represent a name that is not UTF-8, so a backup would restore the object under a different
// name, without its messages.
func TestNonUTF8NamesRejected(t *testing.T) {
	n := newTestNode()
	n.Apply(meta.UserPut{Name: "ann"})
	h := handlerFor(n, "ann", "administrator")
	for _, path := range []string{"/api/vhosts/", "/api/users/", "/api/queues/%2F/", "/api/exchanges/%2F/"} {
		const body = `{"durable": true, "type": "direct", "password": "secret", "tags": ""}`
		t.Run(path, func(t *testing.T) {
			doRequest(t, h, http.MethodPut, path+"caf%C3%A9", body, http.StatusCreated)
			doRequest(t, h, http.MethodPut, path+"caf%E9", body, http.StatusBadRequest)
		})
	}
}
