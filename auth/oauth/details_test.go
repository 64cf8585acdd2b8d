package oauth

import (
	"strings"
	"testing"
)

func TestAuthorizationDetailsScopes(t *testing.T) {
	detail := func(locations, actions string) string {
		return `{"type": "mq", "locations": ` + locations + `, "actions": ` + actions + `}`
	}
	read := func(location string) string { return detail(`["`+location+`"]`, `["read"]`) }
	for details, want := range map[string]string{
		read("cluster:finance"):                                    "read:*/*/*",
		read("vrn/cluster:fin*/vhost:%2F/queue:a:b/"):              "read:%2F/a:b/*",
		read("cluster:*/exchange:x/routing-key:k.*"):               "read:*/x/k.*",
		detail(`"cluster:finance/vhost:v"`, `"write"`):             "write:v/*/*",
		detail(`["cluster:finance"]`, `["monitoring", "root", 1]`): "tag:monitoring",
		detail(`["cluster:stock"]`, `["administrator"]`):           "",
		detail(`[]`, `["administrator"]`):                          "",
		detail(`{"a": 1}`, `null`):                                 "",
		read("vhost:v"):                                            "",
		read("cluster:finance/vhost:/"):                            "",
		read("cluster:finance/vhosts:v"):                           "",
		read("cluster:finance/vhost:v/vhost:*"):                    "",
		read("cluster:finance/queue:a/b"):                          "",
		read("cluster:finance/queue:a/exchange:b"):                 "",
		`7, {"type": "db", "locations": "cluster:*", "actions": "read"}, {"locations": "cluster:*", "actions": "read"}`: "",
	} {
		c := decodeClaims([]byte(`{"authorization_details": [` + details + `]}`))
		if got, err := c.scopes(&Server{ID: "finance", Type: "mq"}); c == nil || err != nil || strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, %v, want %q", details, got, err, want)
		}
		if got, _ := c.scopes(&Server{ID: "finance"}); len(got) > 0 {
			t.Errorf("%s: a server without a type grants %q", details, got)
		}
	}
}
