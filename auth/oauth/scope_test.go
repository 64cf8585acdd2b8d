package oauth

import (
	"encoding/json"
	"net/url"
	"slices"
	"strings"
	"testing"
)

func TestScopeMatching(t *testing.T) {
	for _, tt := range []struct {
		scope, permission, vhost, name, key string // an empty key checks the resource instead of a topic
		want                                bool
	}{
		{"read:*/*", "read", "/", "q", "", true},
		{"read:*/*", "write", "/", "q", "", false},
		{"read:*/*", "read", "/", "q", "k", false}, // topics need a third part
		{"read:*/*/*", "read", "/", "q", "k", true},
		{"read:*/*/a.*.c", "read", "/", "q", "a.b.c", true},
		{"read:*/*/a.*.c", "read", "/", "q", "a.c", false},
		{"read:*/*/a.*.c", "read", "/", "q", "", true},
		{"write:%2F/a%2Ab", "write", "/", "a*b", "", true},
		{"write:%2F/a%2Ab", "write", "/", "axb", "", false},
		{"write:%2F/a+b", "write", "/", "a b", "", true},
		{"write:%2/a", "write", "%2", "a", "", false},
		{"write:v/*a*a", "write", "v", "a", "", false},
		{"write:v/*a*a", "write", "v", "xaya", "", true},
		{"write:v/*orders", "write", "v", "orders.orders", "", true},
		{"write:v/", "write", "v", "", "", true},
		{"configure:{vhost}/{vhost}-*", "configure", "a*/b", "a*/b-q", "", true},
		{"configure:{vhost}/{vhost}-*", "configure", "a*/b", "axx/b-q", "", false},
		{"configure:%7Bvhost%7D/q", "configure", "v", "q", "", false},
		{"read:v/{sub}.*", "read", "v", "ann.q", "", true},
		{"read:v/{team}", "read", "v", "x.q", "", false}, // a claim is not a pattern
		{"read:v/{team}", "read", "v", "*", "", true},
		{"read:v/{none}", "read", "v", "none", "", false},
		{"read:v/{list}", "read", "v", "list", "", false},
		{"read:v/{sub", "read", "v", "{sub", "", false},
		{"read:v/{vhost", "read", "v", "v", "", false},
		{"read:v", "read", "v", "", "", false},
		{"read:v/a/b/c", "read", "v", "a", "", false},
		{"delete:v/a", "delete", "v", "a", "", false},
		{"read", "read", "", "", "", false},
	} {
		r, err := newRights(claims{"scope": "p." + tt.scope, "sub": "ann", "team": "*", "list": []any{"x"}}, &Server{ID: "p"})
		if err != nil {
			t.Fatal(err)
		}
		err = r.Use(tt.vhost, "queue", tt.name, tt.permission)
		if tt.key != "" {
			err = r.Route(tt.vhost, tt.name, tt.key, tt.permission)
		}
		if (err == nil) != tt.want {
			t.Errorf("scope %s, permission %s, resource %q, vhost %q, key %q: err = %v, want granted = %v", tt.scope, tt.permission, tt.name, tt.vhost, tt.key, err, tt.want)
		}
	}
}

func TestScopeLocations(t *testing.T) {
	for _, tt := range []struct{ name, token, additionalScopes, want string }{
		{"text", `{"scope": "openid r.a r.b"}`, "", "a b"},
		{"a list with duplicates", `{"scope": ["r.b", "r.a", "r.b", 7]}`, "", "a b"},
		{"none", `{}`, "roles", ""},
		{"roles of Entra ID", `{"roles": ["r.a"], "scope": "r.b"}`, "roles", "a b"},
		{"roles of Keycloak", `{"resource_access": {"r": {"roles": ["r.a"]}}, "groups": ["r.b"]}`, "groups resource_access.r.roles", "a b"},
		{"UMA permissions", `{"authorization": {"permissions": [{"scopes": ["r.a"]}, {"rsname": "x"}, {"scopes": ["r.b"]}]}}`, "", "a b"},
		{"by resource server", `{"extra": {"r": "a b", "other": ["c"]}}`, "extra", "a b"},
		{"a claim with dots", `{"https://example.com/roles": ["r.a"]}`, "https://example.com/roles", "a"},
		{"aliases", `{"scope": "admin r.b"}`, "", "a b c"},
		{"a path into a string", `{"a": "r.b"}`, "a.b.c", ""},
	} {
		c := decodeClaims([]byte(tt.token))
		got, err := c.scopes(&Server{ID: "r", AdditionalScopes: tt.additionalScopes, Aliases: map[string][]string{"admin": {"r.a", "r.c"}}})
		if err != nil || strings.Join(got, " ") != tt.want {
			t.Errorf("%s: got %q, %v, want %q", tt.name, got, err, tt.want)
		}
	}
}

// FuzzScope checks that an arbitrary scope grants no more than it specifies.
func FuzzScope(f *testing.F) {
	f.Add("read:%2F/a*b/{sub}", "/", "a/b")
	f.Add("write:{vhost}/*", "*", "")
	f.Fuzz(func(t *testing.T, text, vhost, name string) {
		token, err := json.Marshal(map[string]any{"scope": []string{text}, "sub": name})
		if err != nil {
			t.Skip()
		}
		noPrefix := ""
		r, err := newRights(decodeClaims(token), &Server{Prefix: &noPrefix})
		if err != nil {
			t.Fatal(err)
		}
		for _, permission := range []string{"configure", "write", "read"} {
			if r.Use(vhost, "queue", name, permission) == nil && (!strings.HasPrefix(text, permission+":") || r.Enter(vhost) != nil) {
				t.Errorf("%q grants %s, and the vhost check returns %v", text, permission, r.Enter(vhost))
			}
			if r.Route(vhost, name, text, permission) == nil && r.Use(vhost, "exchange", name, permission) != nil {
				t.Errorf("%q grants topic access without access to the exchange", text)
			}
		}
		exact := pattern(url.QueryEscape(name))
		if !exact.matches(name, vhost) || exact.matches(name+"x", vhost) || !(exact+"*").matches(name+vhost, vhost) {
			t.Errorf("%q does not match exactly %q", exact, name)
		}
		if _, ok := expandClaims(text, claims{}, wildcardSyntax{}); ok && slices.ContainsFunc(strings.Split(text, vhostVariable), func(s string) bool { return strings.Contains(s, "{") }) {
			t.Errorf("%q was expanded although its claim is missing", text)
		}
	})
}
