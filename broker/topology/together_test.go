package topology

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"warren/fsm/meta"
	"warren/internal/simtime"
	"warren/mq"
)

func newFixtureWithSequences(t *testing.T) *fixture {
	f := newFixture(t)
	if _, err := f.catalog.ProposeOnce(t.Context(), meta.SettingPut{Name: meta.LevelSetting, Value: fmt.Sprint(meta.LevelSequences)}); err != nil {
		t.Fatal(err)
	}
	f.catalog.entryCount = 0
	return f
}

// changeAll executes changes as a channel does, up to the first error.
func changeAll(ctx context.Context, e *Editor, changes []mq.Op, together bool) (replies []mq.Reply, err error) {
	for len(replies) < len(changes) {
		if together {
			ahead, err := e.ChangeTogether(ctx, slices.Values(changes[len(replies):]))
			if err != nil {
				return replies, err
			}
			if replies = append(replies, ahead...); len(ahead) > 0 {
				continue
			}
		}

		r, err := e.Change(ctx, changes[len(replies)])
		if err != nil {
			return replies, err
		}
		replies = append(replies, r)
	}
	return replies, nil
}

func describeTopology(v *meta.View) (lines []string) {
	for q := range v.EachQueue("/") {
		lines = append(lines, fmt.Sprint("queue ", q.Name, q.Durable, q.Exclusive, q.Args))
	}
	for _, name := range []string{"a", "b", "conf-a", "amq.direct"} {
		if x := v.Exchange("/", name); x != nil {
			lines = append(lines, fmt.Sprint("exchange ", name, x.Type))
		}
		for b := range v.BindingsFrom("/", name) {
			lines = append(lines, fmt.Sprint("binding ", *b))
		}
	}
	return lines
}

func drawChange(t *rapid.T) mq.Op {
	name := func() string { return rapid.SampledFrom([]string{"a", "a", "b", "conf-a"}).Draw(t, "name") }
	rarely := func() bool { return rapid.IntRange(0, 9).Draw(t, "rarely") == 9 }

	switch rapid.IntRange(0, 6).Draw(t, "kind") {
	case 0, 1:
		return mq.QueueDeclare{Name: name(), Durable: !rarely(), Exclusive: rarely(), Passive: rarely()}
	case 2:
		return mq.ExchangeDeclare{Name: name(), Type: rapid.SampledFrom([]string{"direct", "direct", "x-recent-history"}).Draw(t, "type"), Passive: rarely()}
	case 3:
		return mq.QueueBind{Queue: name(), Exchange: "amq.direct", RoutingKey: name()}
	case 4:
		return mq.QueueBind{Queue: name(), Exchange: name()}
	case 5:
		return mq.ExchangeBind{Source: "amq.direct", Destination: name()}
	}
	return mq.QueueDelete{Name: name()}
}

func TestChangesTogetherActLikeSingleOnes(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		changes := rapid.SliceOfN(rapid.Custom(drawChange), 2, 12).Draw(rt, "changes")
		user := rapid.SampledFrom([]string{"guest", "guest", "bob"}).Draw(rt, "user")

		var outcomes [2]string
		for i, together := range []bool{false, true} {
			f := newFixtureWithSequences(t)
			replies, err := changeAll(mq.By(t.Context(), mq.Author{User: user}), f.editorFor(user, 1), changes, together)
			outcomes[i] = fmt.Sprint(replies, err, describeTopology(f.catalog.View()), f.catalog.events, len(f.catalog.View().Audits()))
		}
		if outcomes[0] != outcomes[1] {
			rt.Errorf("alone:    %s\ntogether: %s", outcomes[0], outcomes[1])
		}
	})
}

func TestDeclarationsAndTheirBindingsShareAnEntry(t *testing.T) {
	f := newFixtureWithSequences(t)
	changes := []mq.Op{mq.ExchangeDeclare{Name: "a", Type: "topic"}}
	for i := range 100 {
		name := fmt.Sprint("q", i)
		changes = append(changes, mq.QueueDeclare{Name: name, Durable: true}, mq.QueueBind{Queue: name, Exchange: "a"})
	}

	_, err := changeAll(t.Context(), f.Editor, changes, true)
	if v := f.catalog.View(); err != nil || f.catalog.entryCount != 1 || v.QueueCount() != 100 {
		t.Errorf("%d queues took %d entries (%v), want 100 in one", v.QueueCount(), f.catalog.entryCount, err)
	}
}

// overtakenCatalog lets another client's change be committed just before the next proposal.
type overtakenCatalog struct {
	Catalog
	overtake func()
}

func (c *overtakenCatalog) ProposeOnce(ctx context.Context, ops ...meta.Op) ([]meta.Result, error) {
	c.overtake()
	c.overtake = func() {}
	return c.Catalog.ProposeOnce(ctx, ops...)
}

func TestChangesTogetherStopAtAQueueThatAnotherClientHasJustDeclared(t *testing.T) {
	for name, other := range map[string]mq.QueueDeclare{"equivalent": {Name: "b", Durable: true}, "exclusive": {Name: "b", Exclusive: true}} {
		f := newFixtureWithSequences(t)
		e := f.editorFor("guest", 2)
		e.meta = &overtakenCatalog{f.catalog, func() { f.mustChange(other) }}

		replies, err := e.ChangeTogether(t.Context(), slices.Values([]mq.Op{
			mq.QueueDeclare{Name: "a", Durable: true}, mq.QueueDeclare{Name: "b", Durable: true}, mq.QueueBind{Queue: "b", Exchange: "amq.direct"},
		}))
		if isBound := f.catalog.View().HasBinding(e.newBinding("amq.direct", "b", false, "", nil)); err != nil || len(replies) != 1 || isBound {
			t.Errorf("%s: replies = %v, %v, bound: %v; want only the first change", name, replies, err, isBound)
		}
	}
}

// slowPlacement takes as long as a leader on another continent.
type slowPlacement struct{ Placement }

func (p slowPlacement) GroupFor(ctx context.Context, args mq.Table) (mq.GroupID, error) {
	<-time.After(200 * time.Millisecond)
	return p.Placement.GroupFor(ctx, args)
}

func TestChangesTogetherLeaveTimeForTheirCommit(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		f := newFixtureWithSequences(t)
		f.placement = slowPlacement{f.placement}
		var changes []mq.Op
		for i := range togetherMax {
			changes = append(changes, mq.QueueDeclare{Name: fmt.Sprint("q", i), Durable: true})
		}

		start := time.Now()
		replies, err := f.ChangeTogether(t.Context(), slices.Values(changes))
		if took := time.Since(start); err != nil || len(replies) == 0 || took > 2*rehearsalTimeout {
			t.Errorf("%d changes took %v (%v)", len(replies), took, err)
		}
	})
}
