package management

import (
	"cmp"
	"mime"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"warren/management/openapi/openapitest"
	"warren/node/nodetest"
	"warren/test/harness/client"
)

// apiCall is a request for an operation of the OpenAPI document. input is the query of a GET, or the body of
// another method. Names in braces are expanded by rolesFixture.expand.
type apiCall struct {
	pattern, input string
	status         int
}

func apiCalls() []apiCall {
	const queue, delayed = "/api/warren/queues/{vhost}/{queue}", "/api/warren/delayed/{vhost}/{exchange}"
	const stream = "/api/warren/streams/{vhost}/{stream}"
	return []apiCall{
		{"GET /healthz", "", 200}, {"GET /readyz", "", 200},
		{"GET /metrics", "", 200}, {"GET /metrics/per-object", "", 200}, {"GET /metrics/memory-breakdown", "", 200},
		{"GET /metrics/detailed", "family=queue_metrics&vhost={vhost}&queue=q", 200}, {"GET /metrics/detailed", "queue=(", 400},
		{"GET /api/warren/openapi.json", "", 200}, {"GET /api/warren/groups", "", 200},
		{"GET /api/warren/findings", "", 200}, {"GET /api/warren/findings", "vhost={vhost}", 200}, {"GET /api/warren/findings", "vhost=none", 404},
		{"POST /api/warren/acceptances", `{"kind":"old_messages","vhost":"{vhost}","pattern":".","until":"1w","note":"text"}`, 200},
		{"POST /api/warren/acceptances", `{"kind":"none"}`, 400}, {"GET /api/warren/acceptances", "vhost={vhost}", 200},
		{"DELETE /api/warren/acceptances/{acceptance}", "", 204}, {"DELETE /api/warren/acceptances/{acceptance}", "", 404},
		{"GET /api/warren/status", "", 200}, {"GET /api/warren/status", "queues=0", 200}, {"GET /api/warren/status", "queues=x", 400},
		{"GET /api/warren/session", "", 200}, {"DELETE /api/warren/session", "", 204}, {"GET /api/warren/session/provider", "from=x", 400},
		{"POST /api/warren/session", `{"username":"guest","password":"guest"}`, 200},
		{"POST /api/warren/session", `{"username":"guest","password":"wrong"}`, 401},
		{"GET " + queue + "/messages", "", 200}, {"GET " + queue + "/messages", "order=due", 200}, {"GET " + queue + "/messages", "order=x", 400},
		{"GET " + queue + "/messages", "order=newest&from=0&count=1&truncate=2&search=text", 200}, {"GET " + queue + "/messages", "header=tenant=acme", 200},
		{"GET " + queue + "/messages/{position}", "", 200}, {"GET " + queue + "/messages/{position}", "download=1", 200},
		{"POST " + queue + "/moves", `{"to":{"queue":"{first}.idle"},"copy":true,"search":"text","rate":100}`, 200},
		{"POST " + queue + "/moves", `{"delete":true,"copy":true}`, 400},
		{"GET " + queue + "/tail", "routing_key=a.*&search=text", 200}, {"GET " + queue + "/tail", "cursor=x", 400},
		{"GET /api/warren/exchanges/{vhost}/{exchange}/tail", "close=true", 200},
		{"GET /api/warren/dead-letters", "", 200}, {"GET /api/warren/dead-letters/{vhost}", "queue=q", 200},
		{"POST " + queue + "/messages/{position}/resend", `{"exchange":"","routing_key":"{queue}","payload":"text"}`, 200},
		{"PUT " + queue + "/pause", "", 204}, {"DELETE " + queue + "/pause", "", 204},
		{"POST " + queue + "/change", `{"set":{"x-max-length":500},"unset":["x-expires"],"durable":true,"dry_run":true}`, 200},
		{"POST " + queue + "/change", `{"set":{"x-max-length":500}}`, 200}, {"POST " + queue + "/change", `{"set":{"x-max-length":-1}}`, 400},
		{"POST " + queue + "/finish-change", "", 204},
		{"GET /api/warren/moves", "", 200}, {"GET /api/warren/moves/{id}", "", 200}, {"DELETE /api/warren/moves/{id}", "", 204},
		{"GET /api/warren/vhosts/{vhost}/contents", "", 200},
		{"GET /api/warren/trash", "vhost={vhost}&limit=5", 200}, {"GET /api/warren/trash", "limit=x", 400}, {"GET /api/warren/trash/{entry}", "", 200},
		{"POST /api/warren/trash/{entry}/undo", `{"force":true,"dry_run":true}`, 200}, {"POST /api/warren/trash/{entry}/undo", `{"join_vhost":true}`, 400},
		{"DELETE /api/warren/trash/{entry}", "", 204}, {"DELETE /api/warren/trash/{entry}", "", 404}, {"DELETE /api/warren/trash", "", 204},
		{"PUT /api/warren/trash/retention", `{"retention_ms":3600000}`, 204}, {"PUT /api/warren/trash/retention", `{"retention_ms":1}`, 400},
		{"PUT /api/warren/trash/retention", `{"retention_ms":"90min","dry_run":"yes"}`, 200},
		{"POST /api/warren/queues/{vhost}/{queue}/replay", `{"since":0,"to":"{first}.idle"}`, 200}, {"POST /api/warren/queues/{vhost}/{queue}/replay", `{"since":2,"until":1}`, 400},
		{"GET /api/warren/waiting/{vhost}", "", 200}, {"DELETE /api/warren/waiting/{vhost}/{queue}", "", 200},
		{"GET " + delayed, "", 200}, {"POST " + delayed + "/{position}/send", "", 204}, {"DELETE " + delayed + "/{position}", "", 204},
		{"GET " + queue + "/counts", "by=tenant&count=5&search=text&header=a=b", 200}, {"GET " + queue + "/counts", "", 400},
		{"GET " + queue + "/scheduled", "", 200}, {"POST " + queue + "/scheduled/{position}/send", "", 204}, {"DELETE " + queue + "/scheduled/{position}", "", 204},
		{"GET /api/warren/route", "vhost={vhost}&exchange={first}.y&routing_key=k&headers=%7B%7D", 200},
		{"GET /api/warren/route", "vhost={vhost}&exchange=amq.direct", 200}, {"GET /api/warren/route", "vhost=none", 404},
		{"GET /api/warren/map/{vhost}", "", 200}, {"GET /api/warren/map/{vhost}", "queue={first}.q", 200},
		{"GET /api/warren/map/{vhost}", "exchange=none", 404}, {"GET /api/warren/map/{vhost}", "queue=a&exchange=b", 400},
		{"GET /api/warren/access", "vhost={vhost}&user={user}&name=amq.topic&routing_key=a", 200},
		{"POST /api/warren/policies/preview", `{"vhost":"{vhost}","name":"p","pattern":".","definition":{"max-length":7}}`, 200},
		{"POST /api/warren/policies/preview", `{"vhost":"{vhost}","name":"{name}","operator":true,"delete":true}`, 200},
		{"POST /api/warren/definitions/preview", `{"policies":[{"vhost":"{vhost}","name":"p","pattern":".","definition":{"max-length":7}}]}`, 200},
		{"POST /api/definitions", `{"policies":[]}`, 204},
		{"GET /api/warren/changes", "", 200}, {"GET /api/warren/changes", "vhost={vhost}&page=1&page_size=2&sort=user&sort_reverse=true", 200},
		{"GET /api/warren/timeline", "", 200}, {"GET /api/warren/timeline", "since=soon", 400},
		{"GET /api/warren/timeline", "vhost={vhost}&queue={first}.q&since=1h&until=0s&kind=change&incidents=false&limit=5", 200},
		{"GET /api/warren/find-message", "vhost={vhost}&queue={first}.q", 200}, {"GET /api/warren/find-message", "id=a", 200}, {"GET /api/warren/find-message", "", 400},
		{"GET /api/warren/refusals", "", 200}, {"GET /api/warren/refusals", "user=guest&page=1&name=g&use_regex=true&columns=reason", 200},
		{"GET /api/warren/links", "", 200}, {"GET /api/warren/links/{vhost}", "page=1", 200}, {"POST /api/warren/links/{vhost}/{link}/restart", "", 204},
		{"GET " + stream + "/readers", "", 200}, {"GET " + stream + "/readers", "page=1&sort=lag", 200}, {"GET " + stream + "/messages", "", 200},
		{"GET " + stream + "/messages", "offset=0&count=1&truncate=2", 200}, {"GET " + stream + "/messages", "offset=0&time=0", 400},
		{"GET " + stream + "/messages", "time=2+hours+ago", 200}, {"GET " + stream + "/messages", "time=soon", 400},
		{"GET /api/warren/mqtt/sessions/{vhost}", "filter=d&from=a&count=1", 200}, {"GET /api/warren/mqtt/sessions/{vhost}", "count=0", 400},
		{"DELETE /api/warren/mqtt/sessions/{vhost}/{client_id}", "", 204}, {"DELETE /api/warren/mqtt/sessions/{vhost}/{client_id}", "", 404},
		{"GET /api/warren/mqtt/retained/{vhost}", "filter=%23&from=a&count=1&truncate=2", 200}, {"GET /api/warren/mqtt/retained/{vhost}", "filter=a%23", 400},
		{"DELETE /api/warren/mqtt/retained/{vhost}/{topic}", "", 204}, {"DELETE /api/warren/mqtt/retained/{vhost}/{topic}", "", 404},
		{"GET /api/warren/administrators", "", 200},
		{"PUT /api/warren/users/{user}/password", `{"password":"next","keep_old":"7d"}`, 204},
		{"DELETE /api/warren/users/{user}/old-password", "", 204}, {"DELETE /api/warren/users/{user}/old-password", "", 404},
		{"GET /api/warren/migration", "", 400}, {"POST /api/warren/migration/finish", `{"accept_risk":true}`, 400}, {"POST /api/warren/migration/abandon", "", 400},
		{"POST /api/warren/migration/plan", `{"urls":[],"user":"a","password":"b"}`, 400}, {"POST /api/warren/migration/switch", `{"vhost":"{vhost}"}`, 400},
		{"POST /api/warren/migration/start", `{"urls":[],"user":"a","password":"b"}`, 400}, {"POST /api/warren/migration/back", `{"queues":["q"]}`, 400},
		{"GET /api/warren/groups", "count_queues=true", 200},
		{"PUT /api/warren/nodes/{node}/maintenance", "", 204}, {"DELETE /api/warren/nodes/{node}/maintenance", "", 204}, // last: it disconnects the clients
	}
}

func TestResponsesMatchTheOpenAPIDocument(t *testing.T) {
	d, b := openapitest.Load(t), startRolesFixture(t)
	b.mustSend("POST", b.expand("/api/exchanges/{vhost}/{first}.x/publish", primaryScope()), // a second delayed message: one is sent, one deleted
		`{"routing_key":"k","properties":{"headers":{"x-delay":3600000}},"payload":"","payload_encoding":"string"}`)
	b.mustSend("POST", b.expand("/api/exchanges/{vhost}/{first}.y/publish", primaryScope()), scheduledPublish) // likewise
	untested := d.Operations()
	for _, c := range apiCalls() {
		o := d.Operation(c.pattern)
		if o == nil {
			t.Fatalf("%s is not documented", c.pattern)
		}
		untested = slices.DeleteFunc(untested, func(other *openapitest.Operation) bool { return other == o })
		target, body := b.HTTP+b.expand(o.Path, primaryScope()), b.expand(c.input, primaryScope())
		if o.Method == http.MethodGet {
			target, body = target+"?"+body, ""
		}
		checkRequest(t, d, o, target, body)
		anonymous := o.RequiredTag == "no login"
		if !anonymous {
			checkResponse(t, d, o, target, body, false, http.StatusUnauthorized)
		}
		checkResponse(t, d, o, target, body, !anonymous, c.status)
	}
	for _, o := range untested {
		t.Errorf("%s has no entry in apiCalls", o.Pattern())
	}
}

// checkRequest checks that a request uses only documented parameters and fields.
func checkRequest(t *testing.T, d *openapitest.Document, o *openapitest.Operation, target, body string) {
	t.Helper()
	for _, name := range regexp.MustCompile(`[?&](\w+)=|\{(\w+)\}`).FindAllStringSubmatch(target+o.Path, -1) {
		if !slices.ContainsFunc(o.Parameters, func(p openapitest.Parameter) bool { return p.Name == cmp.Or(name[1], name[2]) }) {
			t.Errorf("%s: the parameter %s is not documented", o.Pattern(), name[0])
		}
	}
	if (body != "") != (o.RequestBody != nil) {
		t.Errorf("%s: the body %q does not match requestBody", o.Pattern(), body)
	} else if body != "" {
		if err := d.Validate(o.RequestBody.Content.JSON(), []byte(body)); err != nil {
			t.Errorf("%s: %s: %v", o.Pattern(), body, err)
		}
	}
}

// checkResponse sends a request, and checks the status, the media type and the body against the document.
func checkResponse(t *testing.T, d *openapitest.Document, o *openapitest.Operation, target, body string, logIn bool, status int) {
	t.Helper()
	server := client.Guest("").WithClient(http.DefaultClient)
	if !logIn {
		server.User = ""
	}
	got := server.Do(t, o.Method, target, body)
	text := got.Body
	documented := o.Responses.Get(strconv.Itoa(got.StatusCode))
	media, _, _ := mime.ParseMediaType(got.Header.Get("Content-Type")) // empty without a body
	content, known := documented.Content[media]
	switch {
	case got.StatusCode != status:
		t.Errorf("%s %s: status %d, want %d: %.300s", o.Method, target, got.StatusCode, status, text)
	case documented.Description == "" || !known && (len(text) > 0 || documented.Content != nil):
		t.Errorf("%s: status %d with the media type %q is not documented", o.Pattern(), status, media)
	case media == "application/json":
		if err := d.Validate(content.Schema, text); err != nil {
			t.Errorf("%s %s: %v\nin %.600s", o.Method, target, err, text)
		}
	}
}

func TestImportResultMatchesTheOpenAPIDocument(t *testing.T) {
	d, n := openapitest.Load(t), nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
	o, target := d.Operation("POST /api/definitions"), n.HTTP+"/api/definitions?update=true"

	checkResponse(t, d, o, target, `{"exchanges":[{"vhost":"/","name":"x","type":"direct"}]}`, true, http.StatusNoContent)
	checkResponse(t, d, o, target, `{"exchanges":[{"vhost":"/","name":"x","type":"topic"}]}`, true, http.StatusOK)
}

func TestOpenAPIServerURLsWithPathPrefix(t *testing.T) {
	cfg := nodetest.SingleNodeConfig(t, "one")
	cfg.HTTP.PathPrefix = "/mq/warren"
	d, n := openapitest.Load(t), nodetest.Start(t, cfg).AwaitReady()
	location, err := url.Parse(n.HTTP + "/mq/warren/api/warren/openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range apiCalls() {
		o := d.Operation(c.pattern)
		if o.Method != http.MethodGet || c.input != "" || strings.Contains(o.Path, "{") {
			continue
		}
		base, err := location.Parse(append(o.Servers, d.Servers...)[0].URL)
		if err != nil {
			t.Fatal(err)
		}
		if o.Servers == nil && base.Path != "/mq/warren/" {
			t.Errorf("%s: the server URL %s lacks the prefix", o.Pattern(), base)
		}
		checkResponse(t, d, o, base.JoinPath(o.Path).String(), "", true, c.status)
	}
}
