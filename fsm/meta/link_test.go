package meta

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"warren/mq"
)

var shovelID = LinkID{Kind: "shovel", VHost: "/", Name: "s"}

func shovel(value string) Parameter {
	return Parameter{VHost: "/", Component: "shovel", Name: "s", Value: value, User: "guest"}
}

// newLogWithShovel returns a log with a shovel that n1 runs, and the shovel's record.
func newLogWithShovel(t *testing.T) (*testLog, Link) {
	l := newLog(t)
	l.mustApply(ParameterSet{shovel("1")})
	l.mustApply(LinkAssign{ID: shovelID, Owner: l.beginIncarnation("n1")})
	l.mustApply(LinkSave{ID: shovelID, Epoch: l.link().Epoch, State: "saved"})
	return l, *l.link()
}

func (l *testLog) link() *Link { return l.state.View().Link(shovelID) }

func (l *testLog) shovel() *Parameter { return l.state.View().Parameter("/", "shovel", "s") }

func TestLinkOpsRoundTrip(t *testing.T) {
	id := LinkID{"kind", "vhost", "name", "upstream"}
	ops := []Op{
		ParameterSet{shovel("1")}, ParameterClear{"vhost", "component", "name"}, ParameterSwap{shovel("2"), "1"},
		LinkAssign{id, 1, 2}, LinkSave{id, 3, "state"}, LinkFinish{id, 4, "1"}, LinkDrop{id, 5},
	}
	if got, err := ParseOps(AppendOps(nil, ops...)); err != nil || !reflect.DeepEqual(got, ops) {
		t.Errorf("got %v, %v, want %v", got, err, ops)
	}
}

func TestParameterListingAndVHostDelete(t *testing.T) {
	l := newLog(t)
	checkError(t, l.applyOne(ParameterSet{Parameter{VHost: "v", Name: "a"}}), NoVHost("v").Code, NoVHost("v").Text)
	l.mustApply(VHostPut{Name: "v"})
	for _, p := range []Parameter{{"v", "up", "a", "1", ""}, {"/", "up", "b", "1", ""}, {"/", "up-set", "c", "1", ""}} {
		l.mustApply(ParameterSet{p})
	}
	names := func(component string) (joined string) {
		for p := range l.state.View().Parameters(component) {
			joined += p.Name
		}
		return joined
	}
	if up, all := names("up"), names(""); up != "ba" || all != "bac" {
		t.Errorf("parameters of the component = %q, of all components = %q; want ba and bac", up, all)
	}
	l.mustApply(VHostDelete{Name: "v"})
	if names("") != "bc" {
		t.Errorf("parameters after VHostDelete = %q, want bc", names(""))
	}
}

func TestParameterSwap(t *testing.T) {
	l := newLog(t)
	for _, step := range []struct {
		expected, value string
		wantSwapped     bool
		want            string
	}{
		{"1", "2", false, ""}, {"", "1", true, "1"}, {"", "2", false, "1"}, {"1", "2", true, "2"}, {"1", "", false, "2"}, {"2", "", true, ""},
	} {
		r := l.mustApply(ParameterSwap{shovel(step.value), step.expected})
		if p := l.shovel(); r.Value != step.wantSwapped || (p == nil) != (step.want == "") || p != nil && p.Value != step.want {
			t.Fatalf("%+v: unexpected result %v or parameter %v", step, r.Value, p)
		}
	}
}

func TestLinkOpsFencedByEpoch(t *testing.T) {
	l, old := newLogWithShovel(t)
	l.mustApply(LinkAssign{ID: shovelID, Epoch: old.Epoch, Owner: l.beginIncarnation("n2")})
	want := *l.link()
	if want.Epoch <= old.Epoch || want.State != "saved" {
		t.Fatalf("link changed from %+v to %+v, want a higher epoch and the same state", old, want)
	}
	for _, op := range []Op{
		LinkAssign{shovelID, old.Epoch, old.Owner}, LinkAssign{shovelID, 0, old.Owner}, LinkAssign{shovelID, old.Epoch, 0},
		LinkSave{shovelID, old.Epoch, "late"}, LinkFinish{shovelID, old.Epoch, "1"}, LinkDrop{shovelID, old.Epoch},
	} {
		if r := l.mustApply(op); r.Value != false || !reflect.DeepEqual(l.link(), &want) || l.shovel() == nil {
			t.Errorf("%#v: result %v, record %+v, parameter %v; want no effect", op, r.Value, l.link(), l.shovel())
		}
	}
}

func TestLinkAssignToEndedIncarnation(t *testing.T) {
	l := newLog(t)
	endedIncarnation := l.beginIncarnation("n1")
	l.beginIncarnation("n1")
	if r := l.mustApply(LinkAssign{ID: shovelID, Owner: endedIncarnation}); r.Value != false || l.link() != nil {
		t.Errorf("LinkAssign = %v, link = %+v; want false and no link", r.Value, l.link())
	}
}

func TestLinkFinishChecksParameter(t *testing.T) {
	l, record := newLogWithShovel(t)
	l.mustApply(ParameterSet{shovel("2")})
	l.mustApply(LinkFinish{shovelID, record.Epoch, "1"})
	if l.shovel() == nil {
		t.Fatal("a changed parameter was deleted")
	}
	l.mustApply(LinkFinish{shovelID, record.Epoch, "2"})
	if l.shovel() != nil {
		t.Fatal("LinkFinish with the current value did not delete the parameter")
	}
	l.mustApply(ParameterSet{shovel("2")})
	l.mustApply(LinkFinish{shovelID, record.Epoch, "2"})
	if l.shovel() == nil {
		t.Error("a repeated operation deleted the recreated parameter")
	}
}

func TestRecreatedLinkInheritsNoState(t *testing.T) {
	for _, remove := range []Op{ParameterClear{"/", "shovel", "s"}, VHostDelete{Name: "/"}} {
		l, old := newLogWithShovel(t)
		l.apply(remove, VHostPut{Name: "/"}, ParameterSet{shovel("1")}, LinkSave{shovelID, old.Epoch, "late"})
		if got := l.link(); got.State != "" || got.Epoch <= old.Epoch || got.Owner != old.Owner {
			t.Errorf("%T: link changed from %+v to %+v, want no state, a higher epoch and the same owner", remove, old, got)
		}
	}
}

func TestDeletedShovelKeepsMarkedState(t *testing.T) {
	l, _ := newLogWithShovel(t)
	l.mustApply(SetLevel(LevelNewest))
	for range 2 {
		l.apply(ParameterClear{"/", "shovel", "s"}, ParameterSet{shovel("1")})
		if got := l.link().State; got != DeletedShovel+"saved" {
			t.Errorf("link state = %q, want the saved state with the DeletedShovel prefix", got)
		}
	}
}

func TestLinkStateSizeLimit(t *testing.T) {
	l, record := newLogWithShovel(t)
	r := l.applyOne(LinkSave{shovelID, record.Epoch, strings.Repeat("x", LinkStateBytesMax+1)})
	checkError(t, r, mq.PreconditionFailed, "the state of the link has 4097 bytes, the limit is 4096")
}

// A disaster recovery continues from an older copy of the log, so indexes repeat, but in a much later term.
func TestEpochIncreasesAcrossRecovery(t *testing.T) {
	epochAt := func(index, term uint64) uint64 {
		l, record := newLogWithShovel(t)
		if _, _, err := l.state.Apply(index, term, AppendEntry(nil, term, 0, LinkAssign{shovelID, record.Epoch, record.Owner})); err != nil {
			t.Fatal(err)
		}
		return l.link().Epoch
	}
	if lostEpoch, recoveredEpoch := epochAt(1e12, 1000), epochAt(100, 1+1<<20); recoveredEpoch <= lostEpoch {
		t.Errorf("the epoch fell from %d to %d", lostEpoch, recoveredEpoch)
	}
}

func TestLinksSurviveSnapshot(t *testing.T) {
	l, record := newLogWithShovel(t)
	snapshot, restored := l.state.AppendTo(nil), New()
	if err := restored.Restore(snapshot); err != nil || !bytes.Equal(restored.AppendTo(nil), snapshot) {
		t.Fatalf("Restore error = %v; want an exact round trip", err)
	}
	if v := restored.View(); *v.Link(shovelID) != record || *v.Parameter("/", "shovel", "s") != shovel("1") {
		t.Errorf("restored link = %+v, parameters = %+v; want the originals", v.Link(shovelID), slices.Collect(v.Parameters("")))
	}
	l.mustApply(ParameterClear{"/", "shovel", "s"})
	l.mustApply(LinkDrop{shovelID, l.link().Epoch})
	if version := l.state.AppendTo(nil)[1]; version != snapshotVersion {
		t.Errorf("a snapshot without links has version %d, want snapshotVersion", version)
	}
}

func TestParameterAuditOmitsValue(t *testing.T) {
	v := newLog(t).state.View()
	for op, action := range map[Op]string{
		ParameterSet{shovel("secret")}: "parameter.set", ParameterSwap{shovel("secret"), "secret"}: "parameter.set",
		ParameterClear{"/", "shovel", "s"}: "parameter.clear", ParameterSwap{shovel(""), "secret"}: "parameter.clear",
	} {
		if a, ok := v.AuditOf(op); !ok || a != (Audit{Action: action, VHost: "/", Name: "s", Detail: "shovel"}) {
			t.Errorf("AuditOf(%T) = %+v, want the parameter's action, vhost, name and component only", op, a)
		}
	}
	if a, _ := v.AuditOf(ParameterSet{Parameter{VHost: "/", Component: "shovel", Name: VHostLimitsSetting("other")}}); a.withLimitsVHost().VHost != "/" {
		t.Errorf("audit vhost = %q, want the parameter's own vhost", a.withLimitsVHost().VHost)
	}
}

func TestLinkChanges(t *testing.T) {
	l, record := newLogWithShovel(t)
	for _, c := range []struct {
		op   Op
		want string
	}{
		{SettingPut{Name: "a"}, "false false"}, {LinkSave{shovelID, record.Epoch, "x"}, "false false"},
		{durableQueue("q"), "false true"}, {Bind{queueBinding("amq.fanout", "q")}, "false true"},
		{ParameterSet{shovel("2")}, "true false"}, {policyOp("p", "^q$", 0, "max-length", int64(1)), "true true"},
	} {
		before := l.state.View()
		l.mustApply(c.op)
		if got := fmt.Sprint(LinkChanges(before, l.state.View())); got != c.want {
			t.Errorf("%T: got %s, want %s", c.op, got, c.want)
		}
	}
}
