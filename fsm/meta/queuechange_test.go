package meta

import (
	"bytes"
	"reflect"
	"testing"

	"warren/mq"
)

func newLogWithChanges(t *testing.T) (*testLog, mq.QueueID) {
	l := newLog(t)
	l.mustApply(SetLevel(LevelNewest))
	return l, l.mustApply(durableQueue("q")).Value.(Declared).Queue.ID
}

func ttlArgs(ms int32) mq.Table { return mq.Table{{Key: "x-message-ttl", Value: ms}} }

// makeDurable relocates a transient queue to group 1.
func (l *testLog) makeDurable(id mq.QueueID) {
	l.mustApply(QueueLeave{ID: id, To: 1})
	l.mustApply(QueueRelocate{ID: id, Attempt: l.state.View().QueueByID(id).Leaving.Attempt})
}

func (l *testLog) declareTransient(name string) *Queue {
	owner := l.beginIncarnation("n1")
	return l.mustApply(QueueDeclare{VHost: "/", Name: name, Owner: owner, Group: mq.LocalGroup(owner)}).Value.(Declared).Queue
}

func TestRepeatedChangeDoesNotUndoALaterOne(t *testing.T) {
	l, id := newLogWithChanges(t)
	first := QueueChange{ID: id, Args: ttlArgs(1)}
	l.mustApply(first)
	l.mustApply(QueueChange{ID: id, Was: ttlArgs(1), Args: ttlArgs(2)})

	r := l.mustApply(first)
	if args := l.state.View().QueueByID(id).Args; r.Value != false || !reflect.DeepEqual(args, ttlArgs(2)) {
		t.Errorf("the result is %v, and the queue has %v", r.Value, args)
	}
}

func TestChangingBackSwapsTheDeclarations(t *testing.T) {
	l, id := newLogWithChanges(t)
	l.mustApply(QueueChange{ID: id, Args: ttlArgs(1)})
	l.mustApply(QueueChange{ID: id, Was: ttlArgs(1)})

	if former := l.state.View().QueueByID(id).Former; len(former) != 1 || !reflect.DeepEqual(former[0].Args, ttlArgs(1)) {
		t.Errorf("the former declarations are %v", former)
	}
}

func TestFormerDeclarationsAreBounded(t *testing.T) {
	l, id := newLogWithChanges(t)
	var was mq.Table
	for i := range int32(FormerMax) {
		l.mustApply(QueueChange{ID: id, Was: was, Args: ttlArgs(i)})
		was = ttlArgs(i)
	}

	if r := l.applyOne(QueueChange{ID: id, Was: was, Args: ttlArgs(100)}); r.Err == nil {
		t.Error("one more change has succeeded")
	}
}

func TestFormerDeclarationsSurviveSnapshot(t *testing.T) {
	l, id := newLogWithChanges(t)
	l.mustApply(QueueChange{ID: id, Args: ttlArgs(1)})
	l.mustApply(QueueUseFormer{ID: id, Durable: true, AtMs: 77})

	restored := New()
	if err := restored.Restore(l.state.AppendTo(nil)); err != nil {
		t.Fatal(err)
	}
	got, want := restored.View().QueueByID(id).Former, l.state.View().QueueByID(id).Former
	if !reflect.DeepEqual(got, want) || got[0].LastUsedMs != 77 {
		t.Errorf("restored %v, want %v", got, want)
	}
}

// The log of an older release must replay as it did there.
func TestQueueStaysTransientBelowTheLevel(t *testing.T) {
	l := newLog(t)
	l.mustApply(SetLevel(levelMadeDurable - 1))

	if r := l.applyOne(QueueLeave{ID: l.declareTransient("t").ID, To: 1}); r.Err == nil {
		t.Error("the queue may leave for a Raft group")
	}
}

func TestStandbyGetsQueueThatBecameDurableWithItsBindings(t *testing.T) {
	l, _ := newLogWithChanges(t)
	q := l.declareTransient("t")
	l.mustApply(Bind{queueBinding("amq.fanout", "t")})
	before := l.state.View()
	standby, err := WithDefinitions(nil, DefinitionChanges(nil, before))
	if err != nil {
		t.Fatal(err)
	}

	l.makeDurable(q.ID)
	standby, err = WithDefinitions(standby, DefinitionChanges(before, l.state.View()))
	if err != nil {
		t.Fatal(err)
	}

	if !bytes.Equal(DefinitionChanges(nil, standby), DefinitionChanges(nil, l.state.View())) || len(standby.QueueByID(q.ID).Former) != 1 {
		t.Errorf("the standby has %+v, and %d bindings", standby.QueueByID(q.ID), standby.BindingCount())
	}
}

func TestChangeBetweenTheStepsOfAnotherKeepsItsDeclaration(t *testing.T) {
	l, _ := newLogWithChanges(t)
	id := l.declareTransient("t").ID
	l.makeDurable(id)

	l.mustApply(QueueChange{ID: id, Args: ttlArgs(1)})
	l.mustApply(QueueChange{ID: id, Was: ttlArgs(1), Args: ttlArgs(2), MadeDurable: true})

	if q := l.state.View().QueueByID(id); q.FindFormer(true, ttlArgs(1), LevelNewest) < 0 {
		t.Errorf("the former declarations are %v", q.Former)
	}
}

func TestRetryDelayMustMatchOnceEveryNodeComparesIt(t *testing.T) {
	l := newLog(t)
	declaration := durableQueue("q")
	declaration.Args = mq.Table{{Key: "x-delayed-retry-min", Value: int32(1000)}}
	q := l.mustApply(declaration).Value.(Declared).Queue

	declaration.Args = mq.Table{{Key: "x-delayed-retry-min", Value: int32(2000)}, {Key: "x-message-deduplication", Value: false}}
	if err := q.CheckEquivalent(&declaration, levelAllCompared-1); err != nil {
		t.Errorf("beside the last release: %v", err)
	}
	if err := q.CheckEquivalent(&declaration, levelAllCompared); err == nil || err.Code != mq.PreconditionFailed {
		t.Errorf("got %v, want 406", err)
	}

	declaration.Args[0].Value = int64(1000)
	if err := q.CheckEquivalent(&declaration, levelAllCompared); err != nil {
		t.Errorf("with the same effect: %v", err)
	}
}
