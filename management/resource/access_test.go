package resource

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/mq"
)

// requiredTag is the name of an access level in the manual and the OpenAPI document.
func requiredTag(a access) string {
	return map[access]string{
		public: "no login", formLogin: "any", operators: "any", anyVHost: "any", policymakers: "policymaker", monitors: "monitoring", administrator: "administrator",
		policymakers | vhostAdmins: "policymaker, administrator:VHOST", monitors | vhostAdmins: "monitoring, administrator:VHOST",
		administrator | vhostAdmins: "administrator:VHOST",
	}[a]
}

// accessTable renders the table in docs/reference/permissions.md: the tag that each method of each path
// requires.
func accessTable() string {
	tagsByPath := map[string]map[string]string{}
	var paths []string
	for _, rt := range routes() {
		method, path, _ := strings.Cut(rt.pattern, " ")
		if tagsByPath[path] == nil {
			tagsByPath[path] = map[string]string{}
			paths = append(paths, path)
		}
		tagsByPath[path][method] = requiredTag(rt.access)
	}
	slices.Sort(paths)
	var b strings.Builder
	b.WriteString("| path | GET | PUT | POST | DELETE |\n|---|---|---|---|---|\n")
	for _, path := range paths {
		n := tagsByPath[path]
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s | %s |\n", path, n["GET"], n["PUT"], n["POST"], n["DELETE"])
	}
	return strings.ReplaceAll(b.String(), "|  ", "| ")
}

func TestPermissionsDocMatchesRoutes(t *testing.T) {
	b, err := os.ReadFile("../../docs/reference/permissions.md")
	if err != nil {
		t.Fatal(err)
	}
	if want := accessTable(); !strings.Contains(string(b), want) {
		t.Errorf("docs/reference/permissions.md needs this table:\n%s", want)
	}
}

// Each route admits the tag that it requires, or administrator, and no other.
func TestRouteAuthorization(t *testing.T) {
	tags := []string{"management", "policymaker", "monitoring", "administrator", "restricted-management", "administrator:/", "administrator:other"}
	sufficientTags := map[access][]string{public: tags, formLogin: tags, operators: tags, anyVHost: tags, policymakers: {"policymaker", "administrator"}, monitors: {"monitoring", "administrator"}, administrator: {"administrator"}}
	n := newTestNode()
	for _, rt := range routes() {
		method, path, _ := strings.Cut(rt.pattern, " ")
		for _, tag := range tags {
			handled := false
			rt.handle = func(*request) (any, error) { handled = true; return nil, nil }
			r := httptest.NewRequestWithContext(t.Context(), method, "/", nil)
			if strings.Contains(path, "{vhost}") {
				r.SetPathValue("vhost", "/")
			}
			q := &request{Request: r, ctx: t.Context(), respHeader: http.Header{}, operator: &Operator{User: mq.User{Name: "guest", Tags: []string{tag}}}}
			q.applyVisibility(servicesOf(n))
			_, err := rt.execute(q)
			if allowed := slices.Contains(sufficientTags[rt.access&^vhostAdmins], tag) || rt.access&vhostAdmins != 0 && tag == "administrator:/"; handled != allowed || allowed != (err == nil) || err != nil && toHTTPError(err).code != http.StatusUnauthorized {
				t.Errorf("%s with the tag %s: wrong access decision: handled = %v, error = %v", rt.pattern, tag, handled, err)
			}
		}
	}
}

// denyAll is an external backend that grants no rights.
type denyAll struct{}

func (denyAll) Enter(string) error            { return errors.New("no") }
func (denyAll) Use(_, _, _, _ string) error   { return errors.New("no") }
func (denyAll) Route(_, _, _, _ string) error { return errors.New("no") }
func (denyAll) Until() time.Time              { return time.Time{} }

func TestExternalUserDistinctFromInternalUser(t *testing.T) {
	n := newTestNode()
	for _, name := range []string{"guest", "stranger"} {
		h := handlerForUser(n, mq.User{Name: name, Tags: []string{"administrator"}, Rights: denyAll{}})
		doRequest(t, h, "GET", "/api/warren/delayed/%2F/amq.direct", "", 401)
		doRequest(t, h, "PUT", "/api/vhosts/of-"+name, "{}", 201)
		if n.View().Permission(name, "of-"+name) != nil {
			t.Errorf("internal user %s got permissions on a vhost created by an external user", name)
		}
	}
	doRequest(t, handlerFor(n, "guest", "administrator"), "PUT", "/api/vhosts/own", "{}", 201)
	if n.View().Permission("guest", "own") == nil {
		t.Error("guest has no permissions on the vhost that it created")
	}
}
