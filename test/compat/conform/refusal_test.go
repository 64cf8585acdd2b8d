package conform

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

// refusal is something that a broker must not do, and says so in these words.
type refusal struct {
	name    string // the claim
	source  string
	feature string // in unsupportedFeatures, if it came later
	// requests is sent on channel 1; the last of it is refused.
	requests func(c *fixture) []payload
	want     string // as incoming.refusal shows it; ID is the end of the test's names

	warren, why string // what Warren says where it means to differ, and why
}

// testRefusals tests refusals, each on a connection of its own.
func testRefusals(t *testing.T, all []refusal) {
	t.Helper()
	for _, f := range all {
		t.Run(f.name, func(t *testing.T) {
			var features []string
			if f.feature != "" {
				features = append(features, f.feature)
			}
			c := newFixture(t, f.source, features...)
			want := f.want
			if f.why != "" {
				want = differs(t, f.want, f.warren, f.why)
			}
			c.openRaw().sendAndWantRefusal(want, f.requests(c)...)
		})
	}
}

// withUniqueName is for what needs nothing but its own name.
func withUniqueName(m func(name string) payload) func(*fixture) []payload {
	return func(c *fixture) []payload { return []payload{m(c.name("x"))} }
}

// redeclareWith is for a queue that is declared once more in another way.
func redeclareWith(flags uint8, args amqp.Table) func(*fixture) []payload {
	return func(c *fixture) []payload {
		return []payload{queueDeclare(c.queue("q", nil), flags, args)}
	}
}
