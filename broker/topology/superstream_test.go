package topology

import (
	"context"
	"testing"

	"warren/fsm/meta"
	"warren/mq"
)

// racingPlacer calls race when it places a partition, which happens after the check that the super stream's
// names are free.
type racingPlacer struct{ race func() }

func (racingPlacer) PrepareStreams(context.Context) error { return nil }

func (p racingPlacer) GroupFor(context.Context, mq.Table) (mq.GroupID, error) {
	p.race()
	return mq.FirstStreamGroup, nil
}

func TestSuperStreamThatLosesRaceLeavesNoPartition(t *testing.T) {
	f := newFixture(t)
	_, err := f.catalog.ProposeOnce(t.Context(), meta.StreamGroupAdd{ID: mq.FirstStreamGroup, Replicas: []mq.NodeID{"n1"}})
	if err != nil {
		t.Fatal(err)
	}
	placer := racingPlacer{func() { f.mustChange(mq.ExchangeDeclare{Name: "s", Type: "direct", Durable: true}) }}
	_, err = New(f.catalog, f.queues, placer, f.identity, nil).Change(t.Context(), mq.SuperStreamDeclare{
		Name: "s", Partitions: []string{"s-0"}, BindingKeys: []string{"0"}, Args: mq.Table{{Key: "x-queue-type", Value: "stream"}},
	})
	checkErrorText(t, err, "RESOURCE_LOCKED - exchange 's' in vhost '/' already exists")
	if f.catalog.View().Queue("/", "s-0") != nil {
		t.Error("the partition exists")
	}
}

func TestRejectedSuperStreamDoesNotAdoptStream(t *testing.T) {
	f := newFixture(t)
	args := mq.Table{{Key: "x-queue-type", Value: "stream"}}
	if _, err := f.catalog.ProposeOnce(t.Context(), meta.StreamGroupAdd{ID: mq.FirstStreamGroup, Replicas: []mq.NodeID{"n1"}}); err != nil {
		t.Fatal(err)
	}
	editor := func(race func()) *Editor { return New(f.catalog, f.queues, racingPlacer{race}, f.identity, nil) }
	_, err := editor(func() {
		if _, err := editor(func() {}).Change(t.Context(), mq.QueueDeclare{Name: "s-0", Durable: true, Args: args}); err != nil {
			t.Fatal(err)
		}
	}).Change(t.Context(), mq.SuperStreamDeclare{Name: "s", Partitions: []string{"s-0"}, BindingKeys: []string{"0"}, Args: args})
	if err == nil {
		t.Fatal("creating the super stream succeeded, want an error")
	}
	_, _ = editor(nil).Change(t.Context(), mq.SuperStreamDelete{Name: "s"})
	if f.catalog.View().Queue("/", "s-0") == nil {
		t.Error("the other client's stream is deleted")
	}
}

// racingCatalog calls race once, while a proposal is on its way to the leader.
type racingCatalog struct {
	Catalog
	race func()
}

func (c *racingCatalog) ProposeOnce(ctx context.Context, ops ...meta.Op) ([]meta.Result, error) {
	race := c.race
	c.race = func() {}
	race()
	return c.Catalog.ProposeOnce(ctx, ops...)
}

// newSuperStreamFixture returns a fixture, and a function that creates the super stream s.
func newSuperStreamFixture(t *testing.T) (f *fixture, create func()) {
	f = newFixture(t)
	if _, err := f.catalog.ProposeOnce(t.Context(), meta.StreamGroupAdd{ID: mq.FirstStreamGroup, Replicas: []mq.NodeID{"n1"}}); err != nil {
		t.Fatal(err)
	}
	f.Editor = New(f.catalog, f.queues, firstGroupPlacement{}, f.identity, nil)
	f.mustChange(mq.QueueDeclare{Name: "q", Durable: true})
	f.Editor = New(f.catalog, f.queues, racingPlacer{func() {}}, f.identity, nil)
	return f, func() {
		f.mustChange(mq.SuperStreamDeclare{Name: "s", Partitions: []string{"s-0"}, BindingKeys: []string{"0"}, Args: mq.Table{{Key: "x-queue-type", Value: "stream"}}})
	}
}

// deleteWithRace deletes the super stream s, and calls race before the deletion is committed.
func deleteWithRace(t *testing.T, f *fixture, race func()) error {
	_, err := New(&racingCatalog{f.catalog, race}, f.queues, firstGroupPlacement{}, f.identity, nil).Change(t.Context(), mq.SuperStreamDelete{Name: "s"})
	return err
}

func TestDelayedDeleteKeepsRecreatedSuperStream(t *testing.T) {
	for _, hadQueue := range []bool{false, true} {
		f, create := newSuperStreamFixture(t)
		create()
		if hadQueue {
			f.mustChange(mq.QueueBind{Exchange: "s", Queue: "q"})
		}
		deleteErr := deleteWithRace(t, f, func() { f.mustChange(mq.SuperStreamDelete{Name: "s"}); create() })
		if names, err := f.Partitions(t.Context(), "s"); len(names) != 1 || deleteErr == nil {
			t.Errorf("with a queue %v: the deletion returned %v, and the new super stream has the partitions %v (%v)", hadQueue, deleteErr, names, err)
		}
	}
}

func TestRejectedDeleteKeepsPartitions(t *testing.T) {
	f, create := newSuperStreamFixture(t)
	create()
	err := deleteWithRace(t, f, func() { f.mustChange(mq.QueueBind{Exchange: "s", Queue: "q"}) })
	if kept := f.catalog.View().Queue("/", "s-0") != nil; kept != (err != nil) {
		t.Fatalf("the deletion returned %v, and s-0 exists: %v", err, kept)
	}
	f.mustChange(mq.SuperStreamDelete{Name: "s"})
	if v := f.catalog.View(); v.Exchange("/", "s") != nil || v.Queue("/", "s-0") != nil || v.Queue("/", "q") == nil {
		t.Error("a deletion must remove the exchange and the stream, and keep the queue")
	}
}
