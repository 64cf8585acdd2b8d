//go:build browser

package page

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"warren/test/harness/client"
)

// addCases has the values with which each form that adds names an existing object.
var addCases = map[string][]string{
	"#/queues queue":             {"name", "orders"},
	"#/queues bind":              {"source", "amq.fanout"},
	"#/exchanges exchange":       {"name", "ann.in"},
	"#/exchanges bind":           {"destination", "ann.in"},
	"#/links shovel":             {"name", "feed", "src-queue", "a", "dest-queue", "b"},
	"#/policies policy":          {"name", "short", "pattern", "^nothing"},
	"#/policies operator-policy": {"name", "cap", "pattern", "^nothing"},
	"#/limits vhost":             {"limit", "max-queues", "value", "1"},
	"#/limits user":              {"user", "eve", "limit", "max-channels", "value", "1"},
	"#/users user":               {"name", "guest", "password", "other"},
	"#/vhosts vhost":             {"name", "shop", "description", "other"},
}

// editCase is a form that changes an object, while another operator does.
type editCase struct {
	field   string // which the user changes to mine. An argument begins with "="
	mine    string
	contest func(shop) // sets that field to another value
	beside  func(shop) // changes something else, if the object has more
	path    string     // of the API, whose response must have both changes
	want    []string   // the user's own change first
}

func putting(path string, body object) func(shop) { return func(s shop) { s.put(path, body) } }

func posting(path string, body object) func(shop) {
	return func(s shop) { apiRequest(s.t, s.node, "POST", path, body) }
}

func policyCase(path string) editCase {
	policy := func(priority, length int) object {
		return object{"pattern": "^ann", "apply-to": "queues", "priority": priority, "definition": object{"max-length": length}}
	}
	return editCase{"priority", "3", putting(path, policy(8, 600)), putting(path, policy(8, 700)), path, []string{`"priority":3`, `"max-length":700`}}
}

func editCases() map[string]editCase {
	const permission, shovel, change = "permissions/shop/eve", "parameters/shovel/shop/feed", "warren/queues/shop/orders/change"
	shovelTo := func(queue string, delay int) object {
		return object{"value": object{"src-uri": "amqp:///shop", "src-queue": "feed", "dest-uri": "amqp:///shop", "dest-queue": queue, "reconnect-delay": delay}}
	}
	permissionCase := func(n string) editCase {
		return editCase{
			"write", "^mine" + n, putting(permission, object{"configure": "", "write": "^theirs" + n, "read": ""}),
			putting(permission, object{"configure": "", "write": "^theirs" + n, "read": "^r" + n}), permission, []string{"^mine" + n, "^r" + n, `"configure":""`},
		}
	}

	return map[string]editCase{
		"#/ edit-acceptance": {
			"note", "mine", posting("warren/acceptances", object{"kind": "no_consumer", "vhost": "shop", "object": "orders", "note": "theirs"}), nil,
			"warren/acceptances", []string{"mine"},
		},
		"#/queues change": {
			"=x-max-length", "70", posting(change, object{"set": object{"x-max-length": 80}}), posting(change, object{"set": object{"x-message-ttl": 3630000}}),
			"queues/shop/orders", []string{`"x-max-length":70`, `"x-message-ttl":3630000`},
		},
		"#/links edit parameters": {
			"dest-queue", "mine", putting(shovel, shovelTo("theirs", 7)), putting(shovel, shovelTo("theirs", 11)), shovel, []string{"mine", `"reconnect-delay":11`},
		},
		"#/policies edit policies":          policyCase("policies/shop/short"),
		"#/policies edit operator-policies": policyCase("operator-policies/shop/cap"),
		"#/limits edit vhost-limits":        {"value", "71", putting("vhost-limits/shop/max-queues", object{"value": 72}), nil, "vhost-limits/shop", []string{":71"}},
		"#/limits edit user-limits":         {"value", "7", putting("user-limits/eve/max-channels", object{"value": 8}), nil, "user-limits/eve", []string{":7"}},
		"#/trash retention":                 {"retention", "3d", putting("warren/trash/retention", object{"retention_ms": 2 * 86400000}), nil, "warren/trash", []string{"259200000"}},
		"#/users change": {
			"tags", "policymaker", putting("users/eve", object{"password": "eve", "tags": "monitoring"}), nil, "users/eve", []string{`["policymaker"]`},
		},
		"#/users permit":          permissionCase("1"),
		"#/users edit-permission": permissionCase("2"),
		"#/users permit-topic": {
			"write", "^mine", putting("topic-permissions/shop/eve", object{"exchange": "amq.topic", "write": "^theirs", "read": "^b"}), nil,
			"topic-permissions/shop/eve", []string{"^mine", "^b"},
		},
		"#/vhosts change": {
			"tags", "mine", putting("vhosts/shop", object{"tags": "theirs"}), putting("vhosts/shop", object{"description": "kept"}), "vhosts/shop", []string{"mine", "kept"},
		},
	}
}

// otherForms neither add nor change an object, or are the forms of another view again, or have a test of their own.
var otherForms = []string{
	"#/queues publish", "#/queues move-all", "#/queues count", "#/exchanges publish", "#/exchanges route", "#/connections close", "#/definitions upload",
	"#/users access", "#/vhosts permit", "#/vhosts permit-topic", "#/vhosts edit-permission", "#/exchanges edit bindings", "#/queues edit bindings",
}

// set enters a value into a field of the open form, or else of the page.
func (b *browser) set(field, value string) {
	b.t.Helper()
	if key, isArgument := strings.CutPrefix(field, "="); isArgument {
		b.setArgument(key, value)
		return
	}
	b.withElement("("+openForm+" ?? document).querySelector('[name="+field+"]')",
		"x.value = "+strconv.Quote(value)+"; x.dispatchEvent(new Event(x.tagName === 'SELECT' ? 'change' : 'input'))")
}

func (b *browser) submit() {
	b.t.Helper()
	b.withElement("("+openForm+" ?? document).querySelector('form > .buttons button:not([type]):enabled')", "x.click()")
}

func (b *browser) formValues() string {
	b.t.Helper()
	return strings.Join(b.strings("[..."+openForm+".querySelectorAll('input, select, textarea')].map((x) => x.name + '=' + (x.type === 'checkbox' ? x.checked : x.value))"), " ") + " "
}

func TestFormsStartFromThePresent(t *testing.T) { asEveryRole(t, shop.checkForms) }

func (s shop) checkForms(isAdministrator bool) {
	t := s.t
	cases, tested := editCases(), map[string]bool{}

	s.everyForm(func(kind string, reopen func()) {
		c, edits := cases[kind]
		if !edits && addCases[kind] == nil && !slices.Contains(otherForms, kind) {
			t.Errorf("the form %q is in none of addCases, editCases and otherForms", kind)
		}
		if tested[kind] {
			return
		}
		tested[kind] = true

		if reopen != nil {
			s.checkFreshStart(kind, reopen)
		}
		if edits {
			s.checkConcurrentEdit(c)
		}
	})

	for kind := range cases {
		if isAdministrator && !tested[kind] {
			t.Errorf("no view has the form %q", kind)
		}
	}
}

func (s shop) checkFreshStart(kind string, reopen func()) {
	first := s.formValues()
	if strings.Contains(first, "vhost=/ ") || addCases[kind] != nil && (strings.Contains(first, "=.* ") || strings.Contains(first, "grant=true")) {
		s.t.Errorf("%s starts in another vhost, or grants access: %s", kind, first)
	}

	s.withElement(openForm+".querySelector('input:enabled:not([type=checkbox])')", "x.value = '77'; x.dispatchEvent(new Event('input'))")
	reopen()
	if again := s.formValues(); again != first {
		s.t.Errorf("%s starts with %s after a cancelled edit, want %s", kind, again, first)
	}
}

func (s shop) checkConcurrentEdit(c editCase) {
	s.set(c.field, c.mine)
	c.contest(s)
	s.submit()
	s.waitForText("Nothing was saved: somebody has")
	if now := s.get(c.path); strings.Contains(now, c.want[0]) {
		s.t.Errorf("%s was overwritten: %s", c.path, now)
	}
	s.captureState("conflict-" + strings.Split(c.path, "/")[0])

	if c.beside != nil {
		c.beside(s)
	}
	s.submit()
	s.waitUntil("document.body.innerText.includes('Check the new preview') || !" + openForm)
	if strings.Contains(s.pageText(), "Check the new preview") {
		s.submit()
	}
	s.wantStored(c.path, c.want...)
	s.waitUntil(isLoaded)
}

func TestFormsGrantNothingUnasked(t *testing.T) {
	s := openShop(t)

	s.put("users/eve", object{"password": "eve", "tags": "administrator"})
	s.visit("#/users/eve?open=change")
	s.set("tags", "management")
	s.submit()
	s.waitForText("Saved")
	s.click("Change password or tags")
	s.set("password", "new")
	s.submit()
	s.waitForText("Saved")
	s.wantStored("users/eve", `["management"]`)

	s.visit("#/users?open=user")
	s.withElement(query("select.vhost"), "x.value = 'shop'; x.dispatchEvent(new Event('change'))")
	s.set("name", "new")
	s.set("password", "new")
	s.set("access", "pattern")
	s.set("pattern", "(")
	s.captureState("add-user")
	s.submit()
	s.waitUntil(query("form [role=alert]"))
	client.Guest(s.node.HTTP()).Want(t, 404, "GET", "/api/users/new", nil)
	s.set("pattern", "^new")
	s.submit()
	s.waitForText("Added new, with permissions in shop.")
	if got := s.get("users/new/permissions"); strings.Count(got, "vhost") != 1 {
		t.Errorf("permissions = %s, want only those in shop", got)
	}

	s.visit("#/vhosts?open=vhost")
	s.set("name", "private")
	s.submit()
	s.waitForText("Added private.")
	s.wantStored("vhosts/private/permissions", "[]")

	for _, lift := range [][3]string{{"#/limits", "70 queues", "Remove limit"}, {"#/users/eve", "amq.topic", "Revoke"}} {
		s.visit(lift[0])
		s.clickInRow(lift[1], lift[2])
		s.waitForText("This lifts the")
		s.captureState("lift-" + strings.Fields(lift[2])[0])
	}

	s.visit("#/exchanges/shop/ann.in")
	s.clickInRow("ann.in", "Edit")
	s.set("key", "edited")
	s.submit()
	s.waitUntil("document.querySelector('tbody').innerText.includes('edited') && document.querySelectorAll('tbody tr').length === 1")
}

func TestAddNeverReplaces(t *testing.T) {
	s := openShop(t)
	apiRequest(t, s.node, "POST", "bindings/shop/e/amq.fanout/q/orders", object{"routing_key": ""})
	s.wantStored("queues/shop", `"fed"`, `"feed"`) // the shovel declares them
	before, tested := s.get("definitions"), 0

	s.everyForm(func(kind string, _ func()) {
		values := addCases[kind]
		if values == nil {
			return
		}

		for pair := range slices.Chunk(values, 2) {
			s.set(pair[0], pair[1])
		}
		if strings.HasPrefix(kind, "#/policies") {
			s.setArgument("max-length", "1")
		}
		s.submit()
		s.waitForText("already exists")
		tested++
	})

	if after := s.get("definitions"); after != before || tested != len(addCases) {
		t.Errorf("%d of %d forms were tested, and the definitions changed from\n%s\nto\n%s", tested, len(addCases), before, after)
	}
}
