package arguments

import (
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/mq"
)

func policyOf(pattern string, kv ...any) meta.PolicySet {
	return meta.PolicySet{Policy: meta.Policy{VHost: "/", Name: "p", Pattern: pattern, ApplyTo: meta.ApplyToAll, Definition: args(kv...)}}
}

// args builds a table from alternating keys and values.
func args(kv ...any) (t mq.Table) {
	for i := 0; i < len(kv); i += 2 {
		t = append(t, mq.Field{Key: kv[i].(string), Value: kv[i+1]})
	}
	return t
}

func TestCheckPolicySuggestsCorrections(t *testing.T) {
	for _, c := range []struct {
		key        string
		value      any
		wantSuffix string
	}{
		{"delivery-limt", int64(2), `"delivery-limt". Did you mean "delivery-limit"?`},
		{"x-mesage_ttl", int64(2), `Did you mean "message-ttl"?`},
		{"colour", "red", `"colour".`},
		{"max-age", "1d", "such as 7D"},
		{"delivery-limit", "2", `"2" is not a valid delivery limit. Use a number without quotes: 2`},
		{"expires", "0", `"0" is not a valid queue expiry`},
		{"overflow", "2", "reject-publish-dlx"},
	} {
		p := policyOf("q", c.key, c.value)
		if err := CheckPolicy(&p.Policy); err == nil || !strings.HasSuffix(err.Error(), c.wantSuffix+"\n") {
			t.Errorf("%s: got %q, want it to end with %q", c.key, err, c.wantSuffix)
		}
	}
}
