package arguments

import (
	"fmt"
	"strings"
	"testing"

	"warren/broker/topology/exchange"
	"warren/fsm/meta"
	"warren/mq"
)

func TestFederationValidation(t *testing.T) {
	policy := func(d ...mq.Field) error {
		return CheckPolicy(&meta.Policy{Name: "p", ApplyTo: meta.ApplyToAll, Definition: d})
	}
	declare := func(kind string, args ...mq.Field) error {
		return CheckExchange(&meta.Exchange{Type: kind, Args: args})
	}
	field := func(key string, v any) mq.Field { return mq.Field{Key: key, Value: v} }
	const kind = exchange.FederationUpstream
	for i, c := range []struct {
		err  error
		want string
	}{
		{policy(field("federation-upstream-pattern", "^a")), "<nil>"},
		{policy(field("federation-upstream-pattern", "(")), "federation-upstream-pattern is not"},
		{policy(field("federation-upstream", int64(1))), "1 is not a valid federation upstream name"},
		{policy(field("federation-upstream", "a"), field("federation-upstream-set", "all")), "together"},
		{declare(kind, field("x-max-hops", int64(1))), "<nil>"},
		{declare(kind), "x-max-hops missing"},
		{declare(kind, field("x-max-hops", "1")), "type long"},
		{declare(DelayedExchange, field(DelayedType, kind)), DelayedType},
	} {
		if !strings.Contains(fmt.Sprint(c.err), c.want) {
			t.Errorf("case %d: got %v, want %s", i, c.err, c.want)
		}
	}
}
