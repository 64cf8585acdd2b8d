package conform

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

// refusal is a test case for a request that the broker must refuse with an exact error.
type refusal struct {
	name    string
	source  string
	feature string // entry in unsupportedFeatures, if any
	// requests returns the methods to send on channel 1. The last must be refused.
	requests func(c *fixture) []payload
	want     string // in the format of formatClose; "ID" stands for the test's name suffix

	wantOnWarren, reason string // Warren's error if it deliberately differs, and the reason
}

// testRefusals runs each case as a subtest on its own connection.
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
			if f.reason != "" {
				want = expectedForBroker(t, f.want, f.wantOnWarren, f.reason)
			}
			c.openRaw().sendAndWantRefusal(want, f.requests(c)...)
		})
	}
}

// withUniqueName returns a refusal.requests function that sends the method m(name), where name is not in use.
func withUniqueName(m func(name string) payload) func(*fixture) []payload {
	return func(c *fixture) []payload { return []payload{m(c.name("x"))} }
}

// redeclareWith returns a request that redeclares a queue with different flags or arguments.
func redeclareWith(flags uint8, args amqp.Table) func(*fixture) []payload {
	return func(c *fixture) []payload {
		return []payload{queueDeclare(c.queue("q", nil), flags, args)}
	}
}
