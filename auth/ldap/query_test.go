package ldap

import (
	"errors"
	"strings"
	"testing"

	"github.com/go-ldap/ldap/v3"
)

func TestParseQueryRoundTrip(t *testing.T) {
	for _, text := range []string{
		`{constant, true}.`,
		`{for, [{permission, configure, {in_group, "cn=${vhost}-admins,ou=groups,dc=example,dc=com"}},
		        {permission, write, {for, [{resource, queue, {in_group, "cn=wheel", "uniqueMember"}},
		                                   {resource, exchange, {constant, true}}]}}, % and so on
		        {permission, read, {'and', [{exists, "ou=${vhost}"}, {'not', {equals, "${username}", "guest"}}]}}]}`,
		`{in_group_nested, "cn=staff", "member", onelevel}`,
		`{match, {attribute, "${user_dn}", "departmentNumber"}, {string, "^${ad_user}"}}`,
		`{'or', [{equals, {string, "a" "b"}, <<"ab">>}, {for, [{name, 'it\'s', {constant, false}}]}]}`,
	} {
		q, err := ParseQuery(text)
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		if reparsed, err := ParseQuery(q.String()); err != nil || reparsed.String() != q.String() {
			t.Errorf("%s formats as %s, which parses as %s, %v", text, q, reparsed, err)
		}
	}
}

func TestParseQueryErrors(t *testing.T) {
	for text, want := range map[string]string{
		``:                                "expected a value",
		`{constant, true`:                 `expected "," or "}"`,
		`{constant true}`:                 `expected "," or "}"`,
		`{constant, true} {}`:             "unexpected text after the end of the term",
		`{constant, "tru}`:                "missing closing quote",
		`{constant, maybe}`:               "is not of the form {constant, true}",
		`true`:                            "is not a query such as {in_group",
		`{in_grup, "x"}`:                  `unknown query "in_grup"`,
		`{in_group, x}`:                   "is not a string in double quotes",
		`{in_group, "x", "a)(b"}`:         "is not an attribute",
		`{in_group, "cn=${user}"}`:        "is not one of ${username}",
		`{in_group_nested, "x", "m", up}`: "is neither subtree nor onelevel",
		`{'not', "x"}`:                    "is not a query",
		`{for, [{colour, red, {constant, true}}]}`:   "is not of the form {permission, configure, QUERY}",
		`{match, "x", "("}`:                          "missing closing )",
		`{equals, "x", {constant, true}}`:            "is neither a string nor of the form {attribute",
		strings.Repeat("[", 100):                     "more than 64 levels deep",
		strings.Repeat("{'not', ", 70) + `{exists,1`: "more than 64 levels deep",
	} {
		if q, err := ParseQuery(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60s: got %s, %v, want %q", text, q, err, want)
		}
	}
	if _, err := ParseTags(`[{administrator}]`); err == nil || !strings.Contains(err.Error(), "not a pair of a tag and a query") {
		t.Errorf("ParseTags error = %v, want a missing query error", err)
	}
}

// evalOffline evaluates a query against a directory in which every search fails.
func evalOffline(t *testing.T, text string, values map[string]string) (string, error) {
	t.Helper()
	q, err := ParseQuery(text)
	if err != nil {
		t.Fatal(err)
	}
	return q.root.eval(&queryEnv{values: values, search: func(string, int, string, ...string) ([]*ldap.Entry, error) { return nil, errors.New("down") }})
}

func TestUnknownResultDoesNotGrantAccess(t *testing.T) {
	for text, want := range map[string]string{
		`{exists, "x"}`:                                          "down",
		`{'not', {exists, "x"}}`:                                 "down",
		`{'not', {equals, {attribute, "x", "a"}, "b"}}`:          "down",
		`{'not', {'or', [{exists, "x"}, {constant, false}]}}`:    "down",
		`{'not', {for, [{permission, read, {constant, true}}]}}`: "has no clause for permission",
		`{'or', [{exists, "x"}, {constant, true}]}`:              "",
		`{'and', [{constant, false}, {exists, "x"}]}`:            "the query is {constant, false}",
		`{equals, "${routing_key}", "b"}`:                        "has no value",
		`{equals, "${ad_user}", "b"}`:                            `not of the form DOMAIN\name`,
	} {
		reason, err := evalOffline(t, text, map[string]string{"permission": "write"})
		if err != nil {
			reason = err.Error()
		}
		if !strings.Contains(reason, want) || (want == "") != (reason == "") {
			t.Errorf("%s: got %q, want %q", text, reason, want)
		}
	}
}

func TestVariablesAreEscaped(t *testing.T) {
	values := map[string]string{"username": `.*`, "vhost": "prod", "name": `a,ou=Admins`, "user_dn": "uid=a,ou=b"}
	if reason, _ := evalOffline(t, `{match, "${vhost}", "^${username}$"}`, values); reason == "" {
		t.Error("a user whose name is a regular expression was granted access to any vhost")
	}
	for p, want := range map[pattern]string{
		"cn=${name},dc=x":     `cn=a\,ou\=Admins,dc=x`,
		"cn=x-${name}":        `cn=x-a\,ou\=Admins`,
		"${name}":             "a,ou=Admins",
		"cn=x,${user_dn}":     "cn=x,uid=a,ou=b",
		"${name}@example.com": "a,ou=Admins@example.com",
	} {
		got, err := p.expandDN(values)
		if err != nil || got != want && got != strings.ReplaceAll(want, `\=`, "=") {
			t.Errorf("%s: got %s, %v, want %s", p, got, err, want)
		}
	}
}

func FuzzParseQuery(f *testing.F) {
	for _, s := range []string{`{constant, true}.`, `{in_group, "cn=${vhost}", "member"}`, `{for, [{permission, read, {'not', {exists, "x\"y"}}}]}`, `[{a, {match, {string, <<"x">>}, {attribute, "b", "c"}}}] % d`, `{'a b', '\''}`} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		q, err := ParseQuery(text)
		if err != nil {
			return
		}
		reparsed, err := ParseQuery(q.String())
		if err != nil || reparsed.String() != q.String() {
			t.Errorf("%q formats as %q, which parses as %q, %v", text, q, reparsed, err)
		}
		q.root.eval(&queryEnv{values: userVariables(`d\u`), search: func(string, int, string, ...string) ([]*ldap.Entry, error) { return nil, nil }})
	})
}
