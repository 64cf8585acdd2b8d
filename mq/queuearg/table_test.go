package queuearg

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warren/mq"
)

func TestReplicatedColumnsArePinned(t *testing.T) {
	const advice = "Replicas act on this column, so old and new nodes would disagree in a rolling upgrade. " +
		"Put the change behind a new feature level in fsm/meta before you edit this test."
	var comparedKeys []string
	keysByMerge := map[Merge][]string{}
	for r := range All() {
		if r.Compared {
			comparedKeys = append(comparedKeys, r.Key())
		}
		if r.Merge != ArgumentWins {
			keysByMerge[r.Merge] = append(keysByMerge[r.Merge], PolicyKey(r.Key()).Key())
			slices.Sort(keysByMerge[r.Merge])
		}
	}
	want := "expires message-ttl dead-letter-exchange dead-letter-routing-key dead-letter-strategy max-length max-length-bytes " +
		"max-in-memory-length max-in-memory-bytes max-priority overflow queue-mode single-active-consumer queue-type " +
		"delivery-limit quorum-initial-group-size queue-leader-locator consumer-timeout " +
		"consumer-timeout-outcome delayed-retry-type delayed-retry-min delayed-retry-max delayed-retry-multiplier delayed-retry-jitter " +
		"message-deduplication max-delivery-rate group-header group-concurrency delivery-time-header atomic-transactions " +
		"keep-acknowledged " +
		"max-age stream-max-segment-size-bytes stream-filter-size-bytes stream-initial-offset initial-cluster-size" // stream-only arguments
	if got := strings.Join(comparedKeys, " "); got != want {
		t.Errorf("Compared has changed. %s\ngot  %s\nwant %s", advice, got, want)
	}
	want = fmt.Sprint(map[Merge][]string{
		PolicyWins:      strings.Fields("delayed-retry-type initial-cluster-size keep-acknowledged max-age stream-filter-size-bytes stream-max-segment-size-bytes"),
		LowestLimitWins: {"delivery-limit"}, HigherPolicyWins: {"delayed-retry-min"},
		LowestWins: strings.Fields("consumer-timeout delayed-retry-max expires max-delivery-rate max-in-memory-bytes max-in-memory-length max-length max-length-bytes message-ttl"),
	})
	if got := fmt.Sprint(keysByMerge); got != want {
		t.Errorf("Merge has changed. %s\ngot  %s\nwant %s", advice, got, want)
	}
}

// A redeclaration with another value would succeed, and have no effect.
func TestEachArgumentWithAnEffectIsCompared(t *testing.T) {
	for r := range All() {
		hasEffect := r.Support == Supported || r.Support == StreamsOnly
		if r.IsArgument() && hasEffect && !r.Compared {
			t.Errorf("%s is not compared", r.Name)
		}
	}
}

func TestStreamColumnsArePinned(t *testing.T) {
	keys := map[StreamSupport]string{}
	var streamOnlyKeys string
	for r := range All() {
		if r.Streams != QueuesOnly {
			keys[r.Streams] += " " + r.Key()
		}
		if r.Support == StreamsOnly {
			streamOnlyKeys += " " + r.Key()
		}
	}
	for _, c := range [][2]string{
		{streamOnlyKeys, " max-age stream-max-segment-size-bytes stream-filter-size-bytes stream-initial-offset initial-cluster-size"},
		{keys[StreamSupports], " max-length-bytes queue-type queue-leader-locator max-age stream-max-segment-size-bytes stream-filter-size-bytes stream-initial-offset"},
		{keys[StreamIgnores], " alternate-exchange quorum-target-group-size federation-upstream federation-upstream-set federation-upstream-pattern" +
			" member-placement-tag initial-cluster-size"},
		{keys[StreamIgnoresKey], " consumer-timeout"},
	} {
		if c[0] != c[1] {
			t.Errorf("got%s, want%s. Replicas match policies by these rows: a change needs a feature level.", c[0], c[1])
		}
	}
}

func TestMergeRulesArePinned(t *testing.T) {
	pairs := [][2]any{{int64(1), int64(2)}, {int64(2), int64(1)}, {int64(-1), int64(2)}, {"a", int64(2)}, {int64(1), "b"}, {"a", "b"}}
	for m, want := range map[Merge]string{ // each pair gives the results OfArgument/OfPolicies
		ArgumentWins:     " 1/2 2/1 -1/2 a/2 1/b a/b",
		PolicyWins:       " 2/2 1/1 2/2 2/2 b/b b/b",
		LowestWins:       " 1/1 1/1 -1/-1 2/2 1/1 b/b",
		LowestLimitWins:  " 1/1 1/1 2/2 2/2 1/1 b/b",
		HigherPolicyWins: " 1/2 1/2 -1/2 2/2 1/1 b/b",
	} {
		got := ""
		for _, p := range pairs {
			got += fmt.Sprintf(" %v/%v", m.OfArgument(p[0], p[1]), m.OfPolicies(p[0], p[1]))
		}
		if got != want {
			t.Errorf("rule %d gives%s, want%s. Replicas apply it: a change needs a feature level.", m, got, want)
		}
	}
}

func TestRowsAreComplete(t *testing.T) {
	seen := map[string]bool{}
	for r := range All() {
		for problem, hasProblem := range map[string]bool{
			"has two rows":                          seen[r.Key()],
			"is neither an argument nor a key":      !r.IsArgument() && r.Policy == NoPolicy,
			"is refused, but a policy may set it":   r.Support == Refused && r.Policy != NoPolicy,
			"needs a Description":                   r.Support == Supported && !r.Documented(),
			"needs a Range":                         r.Type == Integer && r.Range == Range{},
			"needs an Invalid text":                 r.Type != Any && (r.Values != nil || r.Requires != "") && r.Invalid == "",
			"needs a Noun":                          r.Policy != NoPolicy && r.Type != Any && r.Noun == "",
			"requires an argument that has no row":  r.Requires != "" && Argument(r.Requires).Name == "",
			"has a Merge rule that needs a number":  r.Merge >= LowestWins && r.Type != Integer,
			"has a Description that breaks a table": strings.ContainsAny(r.Description, "|\n"),
		} {
			if hasProblem {
				t.Errorf("%s %s", r.Name, problem)
			}
		}
		seen[r.Key()] = true
	}
}

func TestSamplesAreValid(t *testing.T) {
	for r := range All() {
		for _, v := range r.Samples {
			if n, ok := v.(int); ok {
				v = int64(n)
			}
			if fault := r.Fault(v, mq.Table{{Key: r.Requires}}); fault != "" || r.Policy != NoPolicy && !r.ValidInPolicy(v) {
				t.Errorf("%s: the sample %v is refused: %q", r.Name, v, fault)
			}
		}
	}
}

func TestFaultTextMatchesRabbitMQ(t *testing.T) {
	for _, c := range []struct {
		name  string
		value any
		want  string
	}{
		{"x-expires", int8(0), "{value_zero,0}"},
		{"x-expires", int8(-1), "{value_negative,-1}"},
		{"x-expires", int64(DurationMsMax + 1), "{value_too_large,315360000001}"},
		{"x-expires", "1", `"expected integer, got longstr"`},
		{"x-max-priority", int32(256), "{max_value_exceeded,256}"},
		{"x-queue-version", int32(0), `"unsupported queue version '0'"`},
		{"x-queue-type", "lazy", `"unsupported queue type 'lazy'"`},
		{"x-overflow", true, "{unacceptable_type,bool}"},
		{"x-single-active-consumer", "true", "{unacceptable_type,longstr}"},
		{"x-dead-letter-routing-key", "k", "routing_key_but_no_dlx_defined"},
		{"x-queue-mode", 1.5, ""},
		{"alternate-exchange", true, ""},
	} {
		if got := Argument(c.name).Fault(c.value, nil); got != c.want {
			t.Errorf("%s=%v: got %q, want %q", c.name, c.value, got, c.want)
		}
	}
}
