package meta

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func newLogWithQueue(t *testing.T, level int) *testLog {
	l := newLog(t)
	l.mustApply(SetLevel(level))
	l.mustApply(durableQueue("q"))
	return l
}

func TestOwnKeysApplyBesideOtherPolicies(t *testing.T) {
	keep := func(name string, priority int64, age string) PolicySet {
		return policyOp(name, "", priority, "keep-acknowledged", age)
	}
	limit := policyOp("limit", "", 1, "max-length", int64(5))
	mixed := policyOp("mixed", "", 0, "keep-acknowledged", "2h", "message-ttl", int64(9))

	for name, c := range map[string]struct {
		policies    []PolicySet
		want, shown string
	}{
		"it displaces nothing": {[]PolicySet{limit, keep("keep", 2, "2h")}, "[{keep-acknowledged 2h} {max-length 5}]", "limit"},
		"nothing displaces it": {[]PolicySet{keep("keep", 0, "2h"), limit}, "[{max-length 5} {keep-acknowledged 2h}]", "limit"},
		"alone":                {[]PolicySet{keep("keep", 0, "2h")}, "[{keep-acknowledged 2h}]", "keep"},
		"the first value wins": {[]PolicySet{keep("long", 0, "2h"), keep("short", 1, "1h")}, "[{keep-acknowledged 1h}]", "short"},
		"two own keys": {
			[]PolicySet{keep("keep", 0, "2h"), policyOp("rate", "", 1, "max-delivery-rate", int64(3))},
			"[{max-delivery-rate 3} {keep-acknowledged 2h}]", "rate",
		},
		"only RabbitMQ's keys give way": {[]PolicySet{mixed, limit}, "[{max-length 5} {keep-acknowledged 2h}]", "limit"},
	} {
		for _, operator := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/operator=", operator), func(t *testing.T) {
				l := newLogWithQueue(t, LevelNewest)
				for _, p := range c.policies {
					p.Operator = operator
					l.mustApply(p)
				}

				q := l.state.View().Queue("/", "q")
				if got := fmt.Sprint(q.PolicyValues()); got != c.want {
					t.Errorf("the policies give %s, want %s", got, c.want)
				}
				if got := q.policies.principal(operator).Name; got != c.shown {
					t.Errorf("the queue shows the policy %s, want %s", got, c.shown)
				}
			})
		}
	}
}

// The last release applies only the first policy, so all replicas must until the level rises.
func TestDisplacedLimitAppliesWhenTheLevelRises(t *testing.T) {
	l := newLogWithQueue(t, LevelOldest)
	l.mustApply(SetTrashRetention(1000))
	l.mustApply(policyOp("keep", "", 1, "keep-acknowledged", "2h"))
	l.mustApply(policyOp("limit", "", 0, "max-length", int64(5)))
	if args := l.state.View().Queue("/", "q").EffectiveArgs(); len(args) != 1 {
		t.Fatalf("before the rise, the queue has %v", args)
	}

	l.mustApply(SetLevel(LevelNewest))

	v := l.state.View()
	q := v.Queue("/", "q")
	if args := q.EffectiveArgs(); len(args) != 2 {
		t.Errorf("after the rise, the queue has %v", args)
	}
	if e := v.PolicyTrashOf(q); e == nil || e.Name != "limit" {
		t.Errorf("the entry that keeps what the limit drops is %+v", e)
	}
}

func TestChangedPoliciesApplyLikeRestoredOnes(t *testing.T) {
	definitions := [][]any{
		{"max-length", int64(1)}, {"keep-acknowledged", "1h"}, {"max-delivery-rate", int64(1)},
		{"keep-acknowledged", "2h", "max-length", int64(2)}, {"keep-acknowledged", "3h", "max-delivery-rate", int64(3)},
	}
	describe := func(v *View) (names []string) {
		for _, p := range v.Queue("/", "q").Policies() {
			names = append(names, fmt.Sprint(p.Name, p.Operator))
		}
		return names
	}

	rapid.Check(t, func(r *rapid.T) {
		l := newLogWithQueue(t, rapid.IntRange(LevelOldest, LevelNewest).Draw(r, "level"))
		for range 12 {
			p := policyOp(
				rapid.SampledFrom([]string{"a", "b", "c", "d"}).Draw(r, "name"), rapid.SampledFrom([]string{"q", "q", "other"}).Draw(r, "pattern"),
				rapid.Int64Range(0, 2).Draw(r, "priority"), rapid.SampledFrom(definitions).Draw(r, "definition")...)
			p.Operator = rapid.Bool().Draw(r, "operator")
			l.mustApply(rapid.SampledFrom([]Op{p, p, p, PolicyClear{VHost: "/", Name: p.Name, Operator: p.Operator}}).Draw(r, "op"))

			restored := New()
			if err := restored.Restore(l.state.AppendTo(nil)); err != nil {
				r.Fatal(err)
			}
			if got, want := describe(l.state.View()), describe(restored.View()); !slices.Equal(got, want) {
				r.Fatalf("the queue has the policies %v, and %v after a restore", got, want)
			}
		}
	})
}
