package route

import (
	"fmt"
	"slices"
	"testing"

	"warren/fsm/meta"
	"warren/mq"
)

func TestPathReportsEachStep(t *testing.T) {
	r := newFixture(t)
	r.apply(
		meta.ExchangeDeclare{VHost: "/", Name: "e", Type: "topic", Args: mq.Table{{Key: "alternate-exchange", Value: "rest"}}},
		meta.ExchangeDeclare{VHost: "/", Name: "rest", Type: "fanout"},
		meta.ExchangeDeclare{VHost: "/", Name: "lone", Type: "direct", Args: mq.Table{{Key: "alternate-exchange", Value: "gone"}}},
		meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1},
		meta.Bind{Binding: meta.Binding{VHost: "/", Source: "e", Destination: "rest", ToExchange: true, Key: "a.*"}},
		meta.Bind{Binding: meta.Binding{VHost: "/", Source: "rest", Destination: "q"}},
		meta.Bind{Binding: meta.Binding{VHost: "/", Source: "rest", Destination: "e", ToExchange: true}},
	)
	for _, tt := range []struct {
		from, key string
		want      []string
	}{
		{"e", "a.b", []string{"e binding rest true", "rest binding q false", "rest binding e true", "e been-there  false"}},
		{"e", "b", []string{"e alternate-exchange rest true", "rest binding q false", "rest binding e true", "e been-there  false"}},
		{"lone", "b", []string{"lone no-such-alternate gone false"}},
		{"amq.direct", "b", []string{"amq.direct no-match  false"}},
		{"", "q", []string{" name q false"}},
		{"", "nothing", []string{" destination-is-not-there  false"}},
	} {
		v := r.state.View()
		steps, more, err := r.router.Path(v, v.Exchange("/", tt.from), mq.NewContent(tt.from, tt.key, []byte{0, 0}, 0), [][]byte{[]byte(tt.key)})
		var got []string
		for _, s := range steps {
			got = append(got, fmt.Sprint(s.From.Name, " ", s.Why, " ", s.To, " ", s.ToExchange))
		}
		if err != nil || more || !slices.Equal(got, tt.want) {
			t.Errorf("%s with %s: %q, want %q (%v)", tt.from, tt.key, got, tt.want, err)
		}
	}
}
