package meta

import (
	"bytes"
	"testing"

	"warren/mq"
)

// copyDefinitions commits a round, and returns the standby's View.
func copyDefinitions(t *testing.T, standby *State, changes []byte, primary *View) *View {
	t.Helper()
	revision := standby.site().Revision
	applySiteOps(t, standby,
		SiteStage{Revision: revision, Number: 1, Piece: string(changes[len(changes)/2:])},
		SiteStage{Revision: revision, Piece: string(changes[:len(changes)/2])},
		SiteChange{Revision: revision, Role: SiteStandby, PrimaryIndex: primary.Index()})
	return standby.View()
}

// applySiteOps applies an entry to a State that is restored from a snapshot, and returns the first result.
func applySiteOps(t *testing.T, s *State, ops ...Op) Result {
	t.Helper()
	if err := s.Restore(s.AppendTo(nil)); err != nil {
		t.Fatal(err)
	}
	results, _, err := s.Apply(s.index-s.site().IndexOffset+1, 1, AppendEntry(nil, 1, 1, ops...))
	if err != nil {
		t.Fatal(err)
	}
	return results[0]
}

func newSite(t *testing.T, id string) *State {
	s := New()
	applySiteOps(t, s, ClusterInit{ClusterID: id, Groups: [][]mq.NodeID{{"n"}}, DefaultUser: id, DefaultVHost: "/"}, NodePut{ID: "n"}, IncarnationBegin{Node: "n"})
	return s
}

func TestStandbyFollowsDefinitions(t *testing.T) {
	primary, standby := newSite(t, "east"), newSite(t, "west")
	applySiteOps(t, standby, durableQueue("own"))
	applySiteOps(t, primary, durableQueue("same ID"))
	copyDefinitions(t, standby, DefinitionChanges(standby.View(), primary.View()), primary.View())
	for _, ops := range [][]Op{
		{durableQueue("q"), fanoutExchange("x"), Bind{queueBinding("x", "q")}},
		{exclusiveQueue("private", 1, 1), Bind{queueBinding("x", "private")}},
		{PolicySet{Policy{VHost: "/", Name: "p", Pattern: "q", ApplyTo: "all", Definition: mq.Table{{Key: "max-length", Value: int64(1)}}}}},
		{QueueDelete{VHost: "/", Name: "q"}, durableQueue("q"), Bind{queueBinding("x", "q")}, QueuePause{"/", "q", true}},
		{VHostPut{Name: "v"}, UserPut{Name: "u"}, PermissionSet{User: "u", VHost: "v"}, TracingSet{"v", true}},
		{ParameterSet{Parameter{VHost: "v", Component: "shovel", Name: "s", Value: "{}"}}, SettingPut{Name: VHostLimitsSetting("v"), Value: "{}"}},
		{VHostDelete{Name: "v"}, UserDelete{Name: "u"}},
	} {
		before := primary.View()
		applySiteOps(t, primary, ops...)
		got := copyDefinitions(t, standby, DefinitionChanges(before, primary.View()), primary.View())
		if !bytes.Equal(DefinitionChanges(nil, got), DefinitionChanges(nil, primary.View())) {
			t.Fatalf("the definitions differ after %v", ops)
		}
	}
	v := standby.View()
	if q := v.Queue("/", "q"); q.ID != primary.View().Queue("/", "q").ID || !q.IsPaused() || q.Policy() == nil || v.BindingCount() != 1 {
		t.Errorf("%+v with %d bindings", q, v.BindingCount())
	}
	if v.QueueCount() != 2 || v.User("west") != nil || v.ClusterID() != "west" {
		t.Errorf("%d queues, user %v, cluster %s", v.QueueCount(), v.User("west"), v.ClusterID())
	}
}

func TestPromotedClusterReusesNoID(t *testing.T) {
	s := newSite(t, "west")
	applySiteOps(t, s, SiteChange{Role: SiteStandby, PrimaryIndex: 1000})
	applySiteOps(t, s, IncarnationBegin{Node: "n"})
	applySiteOps(t, s, SiteChange{Revision: 1, Role: SitePromoting}, SiteChange{Revision: 2, Role: SitePrimary})
	applySiteOps(t, s, durableQueue("q"))
	if at := DeclaredAt(s.View().Queue("/", "q").ID); at <= 1000 {
		t.Errorf("declared at %d", at)
	}
	if id, live := s.View().Incarnation("n"); live {
		t.Errorf("incarnation %d outlives the promotion", id)
	}
}

func TestPassiveClusterRefusesChangesOfDefinitions(t *testing.T) {
	s := newSite(t, "west")
	applySiteOps(t, s, SiteChange{Role: SiteStandby})
	applySiteOps(t, s, SiteChange{Role: SitePrimary}) // has an old revision
	for _, op := range []Op{durableQueue("q"), UserDelete{Name: "west"}, SettingPut{Name: GlobalParameterSetting("p")}, SettingPut{Name: DefinitionsDigestSetting}} {
		if applySiteOps(t, s, op).Err == nil {
			t.Errorf("%T was accepted", op)
		}
	}
	if r := applySiteOps(t, s, BeginMaintenance("n")); r.Err != nil {
		t.Error(r.Err)
	}
}

func TestRenamingAPrimaryDropsItsInheritedName(t *testing.T) {
	s := newSite(t, "west")
	rename, _ := SetClusterName("renamed")
	applySiteOps(t, s, append(InheritOrigin("east", "old"), rename)...)
	if v := s.View(); v.OriginID() != "east" || v.OriginName() != "" {
		t.Errorf("origin: %q, %q", v.OriginID(), v.OriginName())
	}
}
