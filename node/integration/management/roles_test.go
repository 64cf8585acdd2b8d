package management

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"warren/internal/longtest"
	"warren/management/api"
	"warren/management/command"
	"warren/node/nodetest"
)

// operation is a route or a command, with the tags that may use it and one expectation.
type operation struct {
	method, path string // for a command, method is empty and path is its name
	tags         string // as in the table of docs/reference/permissions.md
	mutates      bool
	expectation
}

func (o operation) String() string { return strings.TrimSpace(o.method + " " + o.path + " " + o.input) }

// allOperations returns all routes and commands. The routes come from the table in
// docs/reference/permissions.md, which a test in package resource keeps in sync with the router.
func allOperations(t *testing.T) (ops []operation) {
	docs, err := os.ReadFile("../../../docs/reference/permissions.md")
	if err != nil {
		t.Fatal(err)
	}
	unmatched := allExpectations()
	add := func(o operation, adminOnly bool) {
		name := strings.TrimSpace(o.method + " " + o.path)
		if adminOnly {
			o.needs = persona.always
			ops = append(ops, o)
			return
		}
		if unmatched[name] == nil {
			t.Errorf("%s has no expectation: add one to rolescases_test.go", name)
		}
		for _, o.expectation = range unmatched[name] {
			ops = append(ops, o)
		}
		delete(unmatched, name)
	}
	for _, row := range regexp.MustCompile("(?m)^\\| `(/api/.*)` \\|(.*)\\|(.*)\\|(.*)\\|(.*)\\|$").FindAllStringSubmatch(string(docs), -1) {
		for i, method := range []string{"GET", "PUT", "POST", "DELETE"} {
			if tags := strings.TrimSpace(row[2+i]); tags != "" {
				add(operation{method: method, path: row[1], tags: tags, mutates: i > 0}, tags == "administrator")
			}
		}
	}
	rows := map[string]string{} // of the table of commands, by tag
	for label, tags := range map[string]string{"with `administrator:VHOST`": "administrator:VHOST", "with any management tag": "any", "with `monitoring`": "monitoring"} {
		rows[tags] = string(regexp.MustCompile("(?m)^\\| " + label + ".*").Find(docs))
	}
	for _, c := range command.All() {
		o := operation{path: c.Name, tags: "administrator", mutates: c.Changes()}
		for tags, row := range rows {
			if strings.Contains(row, "`"+c.Name+"`") {
				o.tags = tags
			}
		}
		add(o, o.tags == "administrator" && slices.Contains(strings.Fields(adminOnlyCommands), strings.ReplaceAll(c.Name, " ", "_")))
	}
	for name := range unmatched {
		t.Errorf("%s has an expectation, and is neither a route nor a command", name)
	}
	return ops
}

// scopes returns the scopes that can affect the result of the operation.
func (o operation) scopes() []scope {
	text := o.path + o.input + o.shows
	has := func(names ...string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return strings.Contains(text, name) })
	}
	first, second := has("{first}", "{exchange}", "{source}", "{id}", "{entry}", "{acceptance}"), has("{queue}", "{stream}", "{destination}")
	switch {
	case second && strings.Contains(o.path+o.input, "{first}") || has("{source}"):
		return []scope{primaryScope(), secondaryScope(), forbiddenScope(), hiddenScope(), {"homevh", "own1", "hidden"}, {"homevh", "hidden", "own1"}}
	case first || second:
		return []scope{primaryScope(), secondaryScope(), forbiddenScope(), hiddenScope()}
	case o.method == "" || has("{vhost}", "{user}", "{name}"):
		return []scope{primaryScope(), secondaryScope(), forbiddenScope()}
	}
	return []scope{primaryScope()}
}

// acceptsTagOf reports whether a persona has a tag that the operation accepts.
func (o operation) acceptsTagOf(who persona, p scope) bool {
	tags := strings.Split(o.tags, ", ")
	namesVHost := o.method == "" || strings.Contains(o.path, "{vhost}")
	return o.tags == "no login" || who.isAdmin() || who.tag != "" && (o.tags == "any" || slices.Contains(tags, who.tag)) ||
		slices.Contains(tags, "administrator:VHOST") && who.canAdminister(primaryScope()) && (!namesVHost || who.canAdminister(p))
}

// attempt is an operation that a persona tries in a scope.
type attempt struct {
	operation
	who persona
	scope
}

func (a attempt) String() string {
	return fmt.Sprintf("%s: %v in %v", a.who.name, a.operation, a.scope)
}

func (a attempt) allowed() bool { return a.acceptsTagOf(a.who, a.scope) && a.needs(a.who, a.scope) }

func allAttempts(t *testing.T) (attempts []attempt) {
	for _, o := range allOperations(t) {
		for _, who := range personas() {
			scopes := o.scopes()
			if !o.acceptsTagOf(who, primaryScope()) { // the tag is checked before any object
				scopes = scopes[:1]
			}
			for _, p := range scopes {
				attempts = append(attempts, attempt{o, who, p})
			}
		}
	}
	return attempts
}

// sendAttempt sends an attempt. The response must not name anything that the persona may not see, unless the
// request named it.
func (b *rolesFixture) sendAttempt(a attempt) response {
	b.T.Helper()
	method, path, body := a.method, b.expand(a.path, a.scope), b.expand(a.input, a.scope)
	switch method {
	case "GET":
		path, body = path+"?"+body, ""
	case "":
		r := api.Request{Verb: a.path, VHost: a.vhost, Args: strings.Fields(body)}
		if body == "--global" {
			r.Args, r.Options = nil, map[string]string{"global": "true"}
		}
		if queue, option, ok := strings.Cut(body, " --"); ok {
			name, value, _ := strings.Cut(option, "=")
			r.Args, r.Options = []string{queue}, map[string]string{name: value}
		}
		text, _ := json.Marshal(r) // encoding strings cannot fail
		method, path, body = "POST", api.ControlPath, string(text)
	}
	got := b.send(a.who.name, method, path, body)
	listsClients := strings.Contains(a.path, "/channels") || strings.Contains(a.path, "/consumers") || strings.Contains(a.path, "/publishers")
	for _, p := range []scope{primaryScope(), secondaryScope(), hiddenScope(), forbiddenScope()} {
		for name, maySee := range map[string]bool{
			p.vhost:             a.who.canListVHost(p),
			p.firstPrefix + ".": a.who.canSeeObjects(p) || listsClients && a.who.isMonitor(),
			p.vhost + "-policy": a.who.canAccessVHost(p),
			p.vhost + "-client": a.who.canSeeClients(p),
		} {
			echoesRequest := strings.Contains(path+body, name) && (got.status >= 400 || a.path == "/api/warren/access")
			if !maySee && !echoesRequest && strings.Contains(got.body, name) {
				b.T.Errorf("%v: the response names %s: %.400s", a, name, got.body)
			}
		}
	}
	return got
}

// checkRefused checks the response to an attempt that is not allowed.
func (b *rolesFixture) checkRefused(a attempt, got response) {
	switch {
	case !a.acceptsTagOf(a.who, a.scope) && got.status == 401:
	case a.acceptsTagOf(a.who, a.scope) && slices.Contains([]int{400, 401, 404}, got.status):
	case a.acceptsTagOf(a.who, a.scope) && a.emptyIfDenied && (got.status == 204 || strings.TrimSpace(got.body) == "[]"):
	default:
		b.T.Errorf("%v is not refused: %.400s", a, got)
	}
}

// checkAllowed checks the response to an attempt that is allowed.
func (b *rolesFixture) checkAllowed(a attempt, got response) {
	want, shownTo := 204, a.shownTo
	if a.method == "GET" || a.method == "" {
		want = 200
	}
	if shownTo == nil {
		shownTo = a.needs
	}
	want = cmp.Or(a.status, want)
	if got.status != want {
		b.T.Errorf("%v: %.400s, want status %d", a, got, want)
	} else if text := b.expand(a.shows, a.scope); text != "" && strings.Contains(got.body, text) != shownTo(a.who, a.scope) {
		b.T.Errorf("%v: %s should be shown: %t; got %.400s", a, text, shownTo(a.who, a.scope), got.body)
	}
}

// sendReadOnlyAttempts sends attempts, and checks that none of them changes anything.
func (b *rolesFixture) sendReadOnlyAttempts(attempts []attempt) []response {
	before := b.snapshotState()
	got := make([]response, len(attempts))
	for i, a := range attempts {
		got[i] = b.sendAttempt(a)
	}
	if after := b.snapshotState(); after != before {
		b.T.Errorf("reads and refused requests changed\n%s\nto\n%s", before, after)
	}
	return got
}

func filterAttempts(attempts []attempt, keep func(attempt) bool) []attempt {
	return slices.DeleteFunc(slices.Clone(attempts), func(a attempt) bool { return !keep(a) })
}

// checkInvisible checks that attempts get the same responses before and after makeObjects.
func (b *rolesFixture) checkInvisible(attempts []attempt, makeObjects func()) {
	attempts = filterAttempts(attempts, func(a attempt) bool {
		// A failed link disappears from the state/down list while it tries to reconnect.
		return !a.revealsExistence && a.path != "/api/warren/refusals" && !strings.HasSuffix(a.path, "/state/down") && a.acceptsTagOf(a.who, primaryScope())
	})
	before := b.sendReadOnlyAttempts(attempts)
	makeObjects()
	for i, after := range b.sendReadOnlyAttempts(attempts) {
		if without, with := withoutVolatileFields(before[i], attempts[i]), withoutVolatileFields(after, attempts[i]); without != with {
			b.T.Errorf("%v depends on objects hidden from the role:\nwithout them %v\nwith them    %v", attempts[i], without, with)
		}
	}
}

// Every role sends every route and command, for objects that it may and may not access.
func TestRoleAccessMatchesDocs(t *testing.T) {
	longtest.Require(t, "every role sends every route and command")
	all, b := allAttempts(t), startRolesFixture(t)
	b.mustSend("PUT", "/api/global-parameters/shared", `{"value":1}`)
	b.connect("restricted", "homevh", "own1.idle")
	readOnly := filterAttempts(all, func(a attempt) bool { return !a.allowed() || !a.mutates && a.tags != "administrator" })

	b.checkInvisible(filterAttempts(readOnly, func(a attempt) bool {
		return !a.who.isMonitor() || !a.who.isAdmin() && a.vhost == "farvh" && !a.allowed()
	}), func() { b.populate(forbiddenScope()) })
	b.checkInvisible(filterAttempts(readOnly, func(a attempt) bool { return a.who.isRestricted() }), func() {
		b.populate(hiddenScope())
		for _, ends := range []string{"own1.x/q/hidden.q", "hidden.x/q/own1.q", "own1.x/e/hidden.y", "hidden.x/e/own1.y"} {
			b.mustSend("POST", "/api/bindings/homevh/e/"+ends, `{"routing_key":"k"}`)
		}
	})

	b.runMove(primaryScope(), `{"search":"no such text","to":{"queue":"hidden.q"}}`)
	b.runMove(primaryScope(), `{"search":"no such text","to":{"exchange":"hidden.y"}}`)
	for i, got := range b.sendReadOnlyAttempts(readOnly) {
		if a := readOnly[i]; a.allowed() {
			b.checkAllowed(a, got)
		} else {
			b.checkRefused(a, got)
		}
	}

	for _, a := range filterAttempts(all, func(a attempt) bool {
		return a.allowed() && a.mutates && a.tags != "administrator" && a.firstPrefix == a.secondPrefix
	}) {
		b.checkAllowed(a, b.sendAttempt(a))
		b.restoreObjects(a)
	}
}

// restoreObjects recreates the objects that an attempt has removed.
func (b *rolesFixture) restoreObjects(a attempt) {
	if a.method == "DELETE" && strings.HasPrefix(a.path, "/api/connections/") {
		nodetest.Await(b.T, fmt.Sprint(a, " to close the connection"), b.clients[a.firstPrefix].IsClosed)
	}
	if a.method == "DELETE" && strings.Contains(a.path, "/connections/") {
		b.forgetClosedStreamClient(a)
	}
	switch {
	case strings.Contains(a.path, "global-parameters"):
		b.mustSend("PUT", "/api/global-parameters/shared", `{"value":1}`)
	case a.path == "/api/warren/trash":
		for _, p := range []scope{primaryScope(), secondaryScope(), hiddenScope(), forbiddenScope()} {
			b.populate(p)
		}
	case strings.Contains(a.path, "/super-streams/"):
		b.mustSend("DELETE", b.expand("/api/exchanges/{vhost}/{first}.super", a.scope), "")
		b.mustSend("DELETE", b.expand("/api/queues/{vhost}/{first}.super-0", a.scope), "")
	case a.method == "POST" && strings.HasSuffix(a.path, "/moves"):
		nodetest.Await(b.T, "the move to end", func() bool {
			return !slices.ContainsFunc(b.Source.API.Moves.Moves(b.T.Context()), func(m api.Move) bool { return !m.Ended() })
		})
		delete(b.moves, a.firstPrefix) // a node discards its oldest moves
		fallthrough
	case a.method == "DELETE" || strings.HasPrefix(a.path, "clear_") || a.input == "{entry}" || a.input == "{acceptance}" || strings.HasSuffix(a.path, "/send") || strings.HasSuffix(a.path, "/restart"):
		b.populate(a.scope)
	}
}

// An administrator is admitted to the routes reserved for administrators. The requests have invalid bodies
// and name missing objects.
func TestAdministratorAdmittedToEveryRoute(t *testing.T) {
	b := startRolesFixture(t)
	for _, o := range allOperations(t) {
		for _, user := range []string{"root", "out-root"} {
			if o.method == "" || o.tags != "administrator" {
				continue
			}
			if got := b.send(user, o.method, b.expand(o.path, forbiddenScope()), "["); got.status == 401 || got.status >= 500 {
				t.Errorf("%s: %v: %v", user, o, got)
			}
		}
	}
}

// Only the default exchange has an empty name. Any other empty name would select all vhosts or all
// connections.
func TestEmptyPathSegmentNotFound(t *testing.T) {
	b := startRolesFixture(t)
	before := b.snapshotState()
	for _, o := range allOperations(t) {
		for _, name := range regexp.MustCompile(`\{\w+\}`).FindAllString(o.path, -1) {
			if slices.Contains([]string{"{exchange}", "{source}", "{destination}"}, name) {
				continue
			}
			path := b.expand(strings.Replace(o.path, name, "", 1), primaryScope()) + "/"
			for _, user := range []string{"root", "keeper", "manager"} {
				if got := b.send(user, o.method, path, b.expand(o.input, primaryScope())); got.status != 404 {
					t.Errorf("%s: %s %s: %.200s", user, o.method, path, got)
				}
			}
		}
	}
	if after := b.snapshotState(); after != before {
		t.Errorf("the requests changed\n%s\nto\n%s", before, after)
	}
	b.mustSend("GET", "/api/exchanges/homevh//bindings/source", "")
}

func TestVHostAdministratorCannotAffectAdministrators(t *testing.T) {
	b := startRolesFixture(t)
	b.mustSend("PUT", "/api/topic-permissions/homevh/root", `{"exchange":"amq.topic","write":"","read":""}`)
	internalAdminConn := b.connect("root", "homevh", "own1.idle")
	externalAdminConn := b.connect("out-root", "homevh", "own1.idle")
	before := b.snapshotState()
	for _, a := range allAttempts(t) {
		if !a.mutates || !strings.HasSuffix(a.who.name, "keeper") || a.scope != primaryScope() || !strings.Contains(a.path+a.input, "{user}") {
			continue
		}
		for _, user := range []string{"root", "out-root"} {
			attemptOnAdmin := a
			attemptOnAdmin.path, attemptOnAdmin.input = strings.ReplaceAll(a.path, "{user}", user), strings.ReplaceAll(a.input, "{user}", user)
			b.sendAttempt(attemptOnAdmin)
		}
	}
	for _, user := range []string{"keeper", "out-keeper"} {
		for _, name := range []string{connectionName(internalAdminConn), connectionName(externalAdminConn)} {
			if got := b.send(user, "DELETE", "/api/connections/"+name, ""); got.status != 401 {
				t.Errorf("%s closes an administrator's connection: %v", user, got)
			}
		}
	}
	if after := b.snapshotState(); after != before {
		t.Errorf("the requests changed\n%s\nto\n%s", before, after)
	}
	client := b.connect("out-restricted", "homevh", "own1.idle")
	for user, name := range map[string]string{"keeper": connectionName(client), "root": connectionName(externalAdminConn)} {
		if got := b.send(user, "DELETE", "/api/connections/"+name, ""); got.status != 204 {
			t.Errorf("%s cannot close an external user's connection: %v", user, got)
		}
	}
}

func TestRecreatedVHostHidesOldHistory(t *testing.T) {
	b := startRolesFixture(t)
	sees := func(user, list string) bool {
		return strings.Contains(b.send(user, "GET", "/api/warren/"+list, "").body, "hidden.q")
	}
	b.populate(hiddenScope())
	b.send("restricted", "PUT", "/api/queues/homevh/hidden.q", "{}")
	if !sees("keeper", "changes") || !sees("keeper", "refusals") {
		t.Fatal("the vhost's administrator cannot see the vhost's history")
	}
	b.mustSend("DELETE", "/api/vhosts/homevh", "")
	b.mustSend("PUT", "/api/vhosts/homevh", "{}")
	b.mustSend("PUT", "/api/permissions/homevh/keeper", `{"configure":".*","write":".*","read":".*"}`)
	for _, list := range []string{"changes", "refusals"} {
		if sees("keeper", list) || !sees("root", list) {
			t.Errorf("%s of the deleted vhost: keeper sees %t, root %t", list, sees("keeper", list), sees("root", list))
		}
	}
}

func TestConsumerListOmitsHiddenQueue(t *testing.T) {
	b := startRolesFixture(t)
	c := b.connect("restricted", "homevh", "own1.idle")
	for _, shown := range []bool{true, false} {
		for _, path := range []string{"consumers", "consumers/homevh", "channels/" + connectionName(c) + "%20(1)"} {
			if got := b.send("restricted", "GET", "/api/"+path, ""); got.status != 200 || strings.Contains(got.body, "own1.idle") != shown {
				t.Errorf("%s should show the queue: %t; got %v", path, shown, got)
			}
		}
		b.mustSend("PUT", "/api/permissions/homevh/restricted", `{"configure":"","write":"","read":"^own1.q$"}`)
	}
}

func TestLinkAuthorNeedsPermissionsForLocalEnds(t *testing.T) {
	b := startRolesFixture(t)
	b.mustSend("PUT", "/api/permissions/homevh/maker", `{"configure":"^own","write":"^(own|amq.default$)","read":"^own"}`)
	const shovel = `{"value":{"src-uri":"amqp:///%s","src-queue":%q,"dest-uri":"amqp:///homevh","dest-queue":"own1.idle"}}`
	for _, tt := range []struct{ user, component, body, refusal string }{
		{"maker", "shovel", fmt.Sprintf(shovel, "homevh", "hidden.q"), "queue 'hidden.q'"},
		{"maker", "shovel", fmt.Sprintf(shovel, "farvh", "own1.q"), "src-uri: access to vhost 'farvh'"},
		{"maker", "federation-upstream", `{"value":{"uri":"amqp:///farvh"}}`, "uri: access to vhost 'farvh'"},
		{"out-keeper", "shovel", fmt.Sprintf(shovel, "homevh", "own1.q"), "external backend"},
		{"out-keeper", "federation-upstream", `{"value":{"uri":"amqp://u:p@/sidevh"}}`, "external backend"},
		{"out-keeper", "federation-upstream-set", `{"value":[{"upstream":"up","exchange":"hidden.y"}]}`, "external backend"},
	} {
		if got := b.send(tt.user, "PUT", "/api/parameters/"+tt.component+"/homevh/new", tt.body); got.status != 400 || !strings.Contains(got.body, tt.refusal) {
			t.Errorf("%s sets %s: %v, want a refusal with %q", tt.user, tt.body, got, tt.refusal)
		}
	}
	if refusals := b.mustSend("GET", "/api/warren/refusals", ""); !strings.Contains(refusals, "hidden.q") {
		t.Errorf("the refusal is not recorded: %s", refusals)
	}
	if got := b.send("maker", "PUT", "/api/parameters/shovel/homevh/new", fmt.Sprintf(shovel, "homevh", "own1.q")); got.status != 201 {
		t.Fatal(got)
	}
	state := func() string { return b.mustSend("GET", "/api/shovels/vhost/homevh/new?columns=state,forwarded", "") }
	nodetest.Await(t, "the shovel to forward", func() bool { return strings.Contains(state(), `"forwarded":1`) })
	b.mustSend("DELETE", "/api/users/maker", "")
	nodetest.Await(t, "the shovel to terminate after its user is deleted", func() bool { return strings.Contains(state(), api.LinkTerminated) })
}
