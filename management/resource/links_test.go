package resource

import (
	"encoding/json"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/link"
	"warren/management/managementtest"
	"warren/mq"
)

const (
	shovelPath  = "/api/parameters/shovel/%2F/s"
	localShovel = `{"value":{"src-uri":"amqp://","dest-uri":"amqp://u:p@b?a=1&b=2","n":9007199254740993}}`
)

func newLinkNode() *managementtest.Node {
	n := &managementtest.Node{}
	n.Bootstrap()
	n.Apply(meta.UserPut{Name: "maker", Tags: []string{"policymaker"}})
	n.Apply(meta.PermissionSet{User: "maker", VHost: "/"})
	return n
}

func mustMarshal(t *testing.T, v any) string {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestLinkParameterRoundTrip(t *testing.T) {
	n := newLinkNode()
	h := handlerFor(n, "guest", "administrator")
	doRequest(t, h, "PUT", shovelPath, localShovel, 201)
	doRequest(t, h, "PUT", shovelPath, localShovel, 204)
	doRequest(t, h, "PUT", shovelPath, `{"value":{"invalid":1}}`, 400)
	if got, want := n.View().Parameter("/", "shovel", "s").Value, `{"dest-uri":"amqp://u:p@b?a=1&b=2","n":9007199254740993,"src-uri":"amqp://"}`; got != want {
		t.Errorf("stored %s, want %s", got, want)
	}
	want := []any{doRequest(t, h, "GET", shovelPath, "", 200)}
	for _, path := range []string{"", "/shovel", "/shovel/%2F"} {
		if listed := doRequest(t, h, "GET", "/api/parameters"+path, "", 200); !reflect.DeepEqual(listed, want) {
			t.Errorf("%s lists %v, want %v", path, listed, want)
		}
	}
	doRequest(t, h, "DELETE", shovelPath, "", 204)
	doRequest(t, h, "DELETE", shovelPath, "", 404)
}

// allowVHosts is an external backend that grants access to every vhost.
type allowVHosts struct{ denyAll }

func (allowVHosts) Enter(string) error { return nil }

func TestLinkRestrictedToAuthor(t *testing.T) {
	externalUser := func(tag string) mq.User { return mq.User{Name: "maker", Tags: []string{tag}, Rights: allowVHosts{}} }
	for name, tt := range map[string]struct {
		author     mq.User
		body, user string
		status     int
	}{
		"administrator":          {mq.User{Name: "guest", Tags: []string{"administrator"}}, localShovel, "", 201},
		"policymaker":            {mq.User{Name: "maker", Tags: []string{"policymaker"}}, localShovel, "maker", 201},
		"vhost's administrator":  {mq.User{Name: "maker", Tags: []string{"administrator:/"}}, localShovel, "maker", 201},
		"user in the body":       {mq.User{Name: "maker", Tags: []string{"policymaker"}}, `{"user":"guest","value":{}}`, "maker", 201},
		"external administrator": {externalUser("administrator"), localShovel, "", 201},
		"external, remote ends":  {externalUser("policymaker"), `{"value":{"src-uri":"amqp://a"}}`, "maker", 201},
		"external, local end":    {externalUser("policymaker"), localShovel, "", 400},
	} {
		t.Run(name, func(t *testing.T) {
			n := newLinkNode()
			doRequest(t, handlerForUser(n, tt.author), "PUT", shovelPath, tt.body, tt.status)
			if p := n.View().Parameter("/", "shovel", "s"); (p != nil) != (tt.status == 201) || p != nil && p.User != tt.user {
				t.Errorf("stored %+v, want the user %q", p, tt.user)
			}
		})
	}
}

func TestExportPreservesLinkUser(t *testing.T) {
	for _, path := range []string{"/api/definitions", "/api/definitions/%2F"} {
		source, target := newLinkNode(), newLinkNode()
		doRequest(t, handlerFor(source, "maker", "policymaker"), "PUT", shovelPath, localShovel, 201)
		file := mustMarshal(t, doRequest(t, handlerFor(source, "guest", "administrator"), "GET", path, "", 200))
		doRequest(t, handlerFor(target, "maker", "policymaker", "administrator:/"), "POST", path, file, 401)
		for _, file := range []string{file, strings.Replace(file, `"user":"maker","value"`, `"value"`, 1)} { // the second is RabbitMQ's form
			doRequest(t, handlerFor(target, "guest", "administrator"), "POST", path, file, 204)
			if p := target.View().Parameter("/", "shovel", "s"); p == nil || p.User != "maker" {
				t.Errorf("%s imported %+v, want a shovel owned by maker", path, p)
			}
		}
	}
}

func TestImportWithoutLinks(t *testing.T) {
	const file = `{"vhosts":[{"name":"v"}],"parameters":[{"vhost":"v","component":"shovel","name":"s","value":{}}]}`
	n := newLinkNode()
	h := handlerFor(n, "guest", "administrator")
	doRequest(t, h, "POST", "/api/definitions?links=some", file, 400)
	doRequest(t, h, "POST", "/api/definitions/%2F?links=false", file, 400)
	doRequest(t, h, "POST", "/api/definitions?links=false", file, 204)
	if n.View().VHost("v") == nil || n.View().Parameter("v", "shovel", "s") != nil {
		t.Error("the import must create the vhost, and not the shovel")
	}
}

func TestMigrationParametersHidden(t *testing.T) {
	n := newLinkNode()
	stored := meta.Parameter{VHost: "/", Component: "migration", Name: "m", Value: `"s3cret"`}
	n.Apply(meta.ParameterSet{Parameter: stored})
	h := handlerFor(n, "guest", "administrator")
	for _, path := range []string{"parameters", "parameters/migration", "parameters/migration/%2F", "definitions", "definitions/%2F"} {
		if got := mustMarshal(t, doRequest(t, h, "GET", "/api/"+path, "", 200)); strings.Contains(got, "s3cret") {
			t.Errorf("%s reveals the password: %s", path, got)
		}
	}
	for method, status := range map[string]int{"GET": 404, "DELETE": 404, "PUT": 400} {
		doRequest(t, h, method, "/api/parameters/migration/%2F/m", `{"value":1}`, status)
	}
	doRequest(t, h, "POST", "/api/definitions", `{"parameters":[{"vhost":"/","component":"migration","name":"m","value":1}]}`, 204)
	if p := n.View().Parameter("/", "migration", "m"); p == nil || *p != stored {
		t.Errorf("parameter = %+v, want it unchanged", p)
	}
}

func newLinkStatusNode() (*managementtest.Node, http.Handler) {
	n, since := newLinkNode(), time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	unknownProgress := api.LinkProgress{Backlog: -1, Remaining: -1}
	n.Links.All = []api.LinkStatus{
		{
			ID: api.LinkID{Kind: link.Shovel, VHost: "/", Name: "s"}, Node: "node1", State: api.LinkRunning, Since: since,
			Fields: map[string]string{"src_queue": "q"}, Progress: api.LinkProgress{Forwarded: 7, Pending: 2, Backlog: 5, Remaining: -1, Once: true, Blocked: "disk"},
		},
		{ID: api.LinkID{Kind: link.QueueFederation, VHost: "/", Name: "q", Upstream: "a"}, State: api.LinkStarting, Progress: unknownProgress},
		{ID: api.LinkID{Kind: link.QueueFederation, VHost: "/", Name: "q", Upstream: "b"}, State: api.LinkTerminated, Reason: "refused", Progress: unknownProgress},
		{ID: api.LinkID{Kind: "migration", VHost: "/", Name: "q"}, State: api.LinkUnknown, Progress: unknownProgress},
	}
	return n, handlerFor(n, "guest", "administrator")
}

func TestLinkListsByKind(t *testing.T) {
	_, h := newLinkStatusNode()
	for path, want := range map[string]string{
		"shovels": `[{"backlog":5,"blocked":"disk","blocked_status":"blocked","exactly_once":true,"forwarded":7,"in_doubt":0,"name":"s","node":"node1",` +
			`"pending":2,"remaining":"unlimited","remaining_unacked":"unlimited","src_queue":"q","state":"running","timestamp":"2030-01-02 03:04:05","type":"dynamic","vhost":"/"}]`,
		"federation-links/%2F?columns=status,backlog":      `[{"status":"starting"},{"status":"error"}]`,
		"federation-links/state/down?columns=status,error": `[{"error":"refused","status":"error"}]`,
		"warren/links?columns=state":                       `[{"state":"running"},{"state":"starting"},{"state":"terminated"},{"state":"unknown"}]`,
	} {
		if got := mustMarshal(t, doRequest(t, h, "GET", "/api/"+path, "", 200)); got != want {
			t.Errorf("%s:\n got %s\nwant %s", path, got, want)
		}
	}
}

func TestRestartLink(t *testing.T) {
	n, h := newLinkStatusNode()
	links := n.Links.All
	doRequest(t, h, "DELETE", "/api/shovels/vhost/%2F/q/restart", "", 404)
	doRequest(t, h, "DELETE", "/api/shovels/vhost/%2F/s/restart", "", 204)
	doRequest(t, h, "DELETE", "/api/federation-links/vhost/%2F/"+link.Handle(links[2].ID)+"/node1/restart", "", 204)
	migration := "/api/warren/links/%2F/" + link.Handle(links[3].ID) + "/restart"
	doRequest(t, handlerFor(n, "maker", "policymaker"), "POST", migration, "", 401)
	doRequest(t, h, "POST", migration, "", 204)
	if want := []api.LinkID{links[0].ID, links[2].ID, links[3].ID}; !reflect.DeepEqual(n.Links.Restarted, want) {
		t.Errorf("restarted %v, want %v", n.Links.Restarted, want)
	}
}

func TestShovelValueHiddenFromMonitoring(t *testing.T) {
	n, h := newLinkStatusNode()
	doRequest(t, h, "PUT", shovelPath, localShovel, 201)
	for tag, want := range map[string]bool{"monitoring": false, "administrator": true} {
		got := doRequest(t, handlerFor(n, "maker", tag), "GET", "/api/shovels/vhost/%2F/s", "", 200)
		if strings.Contains(mustMarshal(t, got), "u:p@") != want {
			t.Errorf("wrong URI redaction for tag %s: %v", tag, got)
		}
	}
}
