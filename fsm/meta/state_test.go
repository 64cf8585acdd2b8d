package meta

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"warren/internal/fields"
	"warren/mq"
)

// testLog applies consecutive entries in term 1.
type testLog struct {
	t     *testing.T
	state *State
	index uint64
}

func newLog(t *testing.T) *testLog {
	t.Helper()
	l := &testLog{t: t, state: New()}
	l.mustApply(ClusterInit{
		ClusterID: "c1", Groups: [][]mq.NodeID{{"n1", "n2"}, {"n2", "n1"}},
		DefaultUser: "guest", DefaultPass: HashPassword([4]byte{1, 2, 3, 4}, "guest"), DefaultVHost: "/",
	})
	l.mustApply(NodePut{ID: "n1", Name: "one"})
	l.mustApply(NodePut{ID: "n2", Name: "two"})
	return l
}

func (l *testLog) apply(ops ...Op) ([]Result, []Change) {
	l.t.Helper()
	l.index++
	results, changes, err := l.state.Apply(l.index, 1, AppendEntry(nil, 1, int64(l.index), ops...))
	if err != nil {
		l.t.Fatal(err)
	}
	return results, changes
}

func (l *testLog) applyOne(op Op) Result {
	l.t.Helper()
	results, _ := l.apply(op)
	return results[0]
}

func (l *testLog) mustApply(op Op) Result {
	l.t.Helper()
	r := l.applyOne(op)
	if err := r.Error(); err != nil {
		l.t.Fatalf("%T: %v", op, err)
	}
	return r
}

func (l *testLog) beginIncarnation(node mq.NodeID) mq.IncarnationID {
	l.t.Helper()
	return l.mustApply(IncarnationBegin{Node: node}).Value.(mq.IncarnationID)
}

func durableQueue(name string) QueueDeclare {
	return QueueDeclare{VHost: "/", Name: name, Durable: true, Group: 1}
}

func exclusiveQueue(name string, owner mq.IncarnationID, conn uint64) QueueDeclare {
	return QueueDeclare{VHost: "/", Name: name, Exclusive: true, Group: mq.LocalGroup(owner), Owner: owner, OwnerConn: conn}
}

func fanoutExchange(name string) ExchangeDeclare {
	return ExchangeDeclare{VHost: "/", Name: name, Type: "fanout", Durable: true}
}

func queueBinding(source, queue string) Binding {
	return Binding{VHost: "/", Source: source, Destination: queue}
}

func exchangeBinding(source, exchange string) Binding {
	return Binding{VHost: "/", Source: source, Destination: exchange, ToExchange: true}
}

func checkError(t *testing.T, r Result, code mq.Code, text string) {
	t.Helper()
	if r.Err == nil || r.Err.Code != code || r.Err.Text != text {
		t.Errorf("got %v, want %v %s", r.Err, code, text)
	}
}

func TestClusterInitAppliesOnce(t *testing.T) {
	l := newLog(t)
	if r := l.mustApply(ClusterInit{ClusterID: "other", DefaultVHost: "x"}); r.Value != false {
		t.Errorf("second ClusterInit = %v, want false", r.Value)
	}
	v := l.state.View()
	if !v.Initialized() || v.ClusterID() != "c1" || v.VHost("x") != nil || v.VHost("/") == nil {
		t.Errorf("cluster ID = %q, vhosts = %v; want c1 with only the vhost /", v.ClusterID(), slices.Collect(v.VHosts()))
	}
	var names []string
	for x := range v.EachExchange("/") {
		names = append(names, x.Name+":"+x.Type)
	}
	want := []string{":direct", "amq.direct:direct", "amq.fanout:fanout", "amq.headers:headers",
		"amq.match:headers", "amq.rabbitmq.trace:topic", "amq.topic:topic"}
	if !slices.Equal(names, want) {
		t.Errorf("got %q, want %q", names, want)
	}
	if g := v.User("guest"); g == nil || !g.CheckPassword("guest") || g.CheckPassword("Guest") {
		t.Errorf("user guest = %+v, want only the password guest to match", g)
	}
	if p := v.Permission("guest", "/"); p == nil || p.Read != ".*" {
		t.Errorf("guest's permission = %+v, want read access to everything", p)
	}
	if g := v.Groups(); len(g) != 2 || g[1].ID != 2 || g[1].Replicas[0] != "n2" {
		t.Errorf("groups = %+v, want the two groups of ClusterInit", g)
	}
}

// The hash is the example from RabbitMQ's password documentation.
func TestHashPasswordMatchesRabbitMQ(t *testing.T) {
	salt := [4]byte{0x90, 0x8D, 0xC6, 0x0A}
	const want = "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR"
	if got := HashPassword(salt, "test12"); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestApplyStaleTerm(t *testing.T) {
	l := newLog(t)
	before := l.state.View().QueueCount()
	l.index++
	results, changes, err := l.state.Apply(l.index, 7, AppendEntry(nil, 6, 99, durableQueue("q"), durableQueue("r")))
	if err != nil || len(changes) != 0 {
		t.Fatalf("got changes %v, error %v; want neither", changes, err)
	}
	for _, r := range results {
		if !errors.Is(r.Error(), ErrStale) {
			t.Errorf("got %v, want ErrStale", r.Error())
		}
	}
	if v := l.state.View(); v.QueueCount() != before || v.Index() != l.index || v.NowMs() == 99 {
		t.Errorf("QueueCount = %d, Index = %d, NowMs = %d; want only the index to advance", v.QueueCount(), v.Index(), v.NowMs())
	}
}

func TestApplyMalformedEntry(t *testing.T) {
	validEntry := AppendEntry(nil, 1, 5, durableQueue("q"), Bind{queueBinding("amq.fanout", "q")})
	l := newLog(t)
	hash := l.state.Hash()
	for n := range validEntry {
		if _, _, err := l.state.Apply(100, 1, validEntry[:n]); err == nil {
			// Truncation between two operations gives a valid, shorter entry.
			if _, _, ops, _ := parseEntry(validEntry[:n]); len(ops) == 2 {
				t.Errorf("Apply accepted an entry truncated to %d of %d bytes", n, len(validEntry))
			}
			l = newLog(t)
		}
	}
	for _, malformed := range [][]byte{
		{0xB7, 1, 1, 0}, {entryMagic, 9, 1, 0},
		{entryMagic, entryVersion, 1, 0, 250, 0},                        // unknown code
		{entryMagic, entryVersion, 1, 0, byte(opVHostPut), 0},           // no payload
		append(slices.Clone(validEntry), byte(opUserDelete), 3, 1, 'x'), // too short
		append(slices.Clone(validEntry), byte(opUserDelete), 3, 1, 'x', 'y'),
	} {
		if _, _, err := l.state.Apply(101, 1, malformed); err == nil {
			t.Errorf("Apply accepted the malformed entry % x", malformed)
		}
	}
	if l.state.Hash() != hash {
		t.Error("a malformed entry changed the state")
	}
	if _, _, err := l.state.Apply(l.index, 1, validEntry); err == nil {
		t.Error("Apply accepted an old index")
	}
}

func TestQueueIDEncodesIndexAndOperation(t *testing.T) {
	l := newLog(t)
	results, changes := l.apply(durableQueue("a"), durableQueue("b"), durableQueue("a"))
	a, b, redeclared := results[0].Value.(Declared), results[1].Value.(Declared), results[2].Value.(Declared)
	if a.Queue.ID != mq.QueueID(l.index<<12) || b.Queue.ID != mq.QueueID(l.index<<12|1) {
		t.Errorf("queue IDs = %d and %d, want operations 0 and 1 of entry %d", a.Queue.ID, b.Queue.ID, l.index)
	}
	if !a.Created || redeclared.Created || redeclared.Queue != a.Queue {
		t.Errorf("declared %+v, then %+v; want the second declaration to return the existing queue", a, redeclared)
	}
	if len(changes) != 2 {
		t.Errorf("changes = %v, want 2", changes)
	}
	if v := l.state.View(); v.QueueByID(a.Queue.ID) != v.Queue("/", "a") {
		t.Error("QueueByID and Queue return different records")
	}
}

func TestQueueDeleteIfIDKeepsSuccessor(t *testing.T) {
	l := newLog(t)
	old := l.mustApply(durableQueue("q")).Value.(Declared).Queue
	l.mustApply(QueueDelete{VHost: "/", Name: "q"})
	l.mustApply(durableQueue("q"))
	if r := l.mustApply(QueueDelete{VHost: "/", Name: "q", IfID: old.ID}); r.Value != false {
		t.Errorf("QueueDelete with the old ID = %v, want false", r.Value)
	}
	if l.state.View().Queue("/", "q") == nil {
		t.Error("the new queue of the same name was deleted")
	}
}

func TestIncarnationEndDeletesTransientQueues(t *testing.T) {
	l := newLog(t)
	s1 := l.beginIncarnation("n1")
	s2 := l.beginIncarnation("n2")
	l.mustApply(exclusiveQueue("x1", s1, 7))
	l.mustApply(exclusiveQueue("x2", s2, 7))
	l.mustApply(durableQueue("d"))
	l.mustApply(fanoutExchange("f"))
	for _, q := range []string{"x1", "x2", "d"} {
		l.mustApply(Bind{queueBinding("f", q)})
	}
	version := l.state.View().Exchange("/", "f").Version

	results, changes := l.apply(IncarnationBegin{Node: "n1"})
	next := results[0].Value.(mq.IncarnationID)
	v := l.state.View()
	if v.Queue("/", "x1") != nil || v.Queue("/", "x2") == nil || v.Queue("/", "d") == nil {
		t.Error("want queue x1 deleted, and queues x2 and d kept")
	}
	if n := v.BindingCount(); n != 2 {
		t.Errorf("%d bindings left, want 2", n)
	}
	if v.Exchange("/", "f").Version == version {
		t.Error("the source exchange's Version did not change")
	}
	if len(changes) != 3 {
		t.Fatalf("changes = %v, want 3", changes)
	}
	if _, ok := changes[0].(QueueDeleted); !ok {
		t.Errorf("first change is %T, want QueueDeleted", changes[0])
	}
	if changes[1] != (IncarnationEnded{"n1", s1}) || changes[2] != (IncarnationBegan{"n1", next}) {
		t.Errorf("changes = %v, want IncarnationEnded and IncarnationBegan after the deletion", changes)
	}
	if _, ok := v.IncarnationNode(s1); ok || next <= s2 {
		t.Errorf("incarnation %d was not replaced by a higher ID, got %d", s1, next)
	}
	// A declare that was in flight when its incarnation ended is refused.
	if r := l.applyOne(exclusiveQueue("late", s1, 7)); r.Err == nil || !r.Err.ChannelOnly || r.Err.Code != mq.InternalError {
		t.Errorf("declare for an ended incarnation = %+v, want an internal error that closes only the channel", r)
	}
}

func TestOneIncarnationPerEntry(t *testing.T) {
	l := newLog(t)
	results, _ := l.apply(IncarnationBegin{Node: "n1"}, IncarnationBegin{Node: "n2"})
	if results[0].Error() != nil || !results[1].Stale {
		t.Errorf("results = %+v, want a success and then a stale result", results)
	}
}

func TestNodeNumbersNotReused(t *testing.T) {
	l := newLog(t)
	l.beginIncarnation("n2")
	l.mustApply(NodeRemove{ID: "n2"})
	if _, ok := l.state.View().Incarnation("n2"); ok {
		t.Error("a removed node has an incarnation")
	}
	if r := l.mustApply(NodePut{ID: "n2", Name: "two"}); r.Value != uint32(3) {
		t.Errorf("number of the re-added node = %v, want 3", r.Value)
	}
	if r := l.mustApply(NodePut{ID: "n1", Name: "uno", Addr: "a:1"}); r.Value != uint32(1) {
		t.Errorf("number of the updated node = %v, want 1", r.Value)
	}
	if n := l.state.View().Nodes(); len(n) != 2 || n[0].Name != "uno" || n[1].Number != 3 {
		t.Errorf("nodes = %+v, want uno and node number 3", n)
	}
}

func TestAutoDeleteExchangeCascade(t *testing.T) {
	l := newLog(t)
	for _, name := range []string{"a", "b", "c", "unbound"} {
		x := fanoutExchange(name)
		x.AutoDelete = true
		l.mustApply(x)
	}
	l.mustApply(durableQueue("q"))
	l.mustApply(Bind{exchangeBinding("a", "b")})
	l.mustApply(Bind{exchangeBinding("b", "c")})
	l.mustApply(Bind{exchangeBinding("c", "a")}) // a cycle is legal
	l.mustApply(Bind{queueBinding("c", "q")})
	l.mustApply(Unbind{exchangeBinding("c", "a")})
	if l.state.View().Exchange("/", "c") == nil {
		t.Fatal("c was deleted while it had a binding")
	}
	l.mustApply(QueueDelete{VHost: "/", Name: "q"})
	v := l.state.View()
	for _, name := range []string{"a", "b", "c"} {
		if v.Exchange("/", name) != nil {
			t.Errorf("exchange %s was not deleted", name)
		}
	}
	if v.Exchange("/", "unbound") == nil || v.BindingCount() != 0 {
		t.Errorf("%d bindings left; want none, and the exchange that was never bound to remain", v.BindingCount())
	}
}

func TestExchangeDeleteIfUnused(t *testing.T) {
	l := newLog(t)
	l.mustApply(fanoutExchange("a"))
	l.mustApply(fanoutExchange("b"))
	l.mustApply(Bind{exchangeBinding("a", "b")})
	checkError(t, l.applyOne(ExchangeDelete{VHost: "/", Name: "a", IfUnused: true}),
		mq.PreconditionFailed, "exchange 'a' in vhost '/' in use")
	l.mustApply(ExchangeDelete{VHost: "/", Name: "b", IfUnused: true})
	if n := l.state.View().BindingCount(); n != 0 {
		t.Errorf("%d bindings left, want 0", n)
	}
	l.mustApply(ExchangeDelete{VHost: "/", Name: "a", IfUnused: true})
	if r := l.mustApply(ExchangeDelete{VHost: "/", Name: "a"}); r.Value != false {
		t.Errorf("deleting a missing exchange = %v, want false", r.Value)
	}
}

func TestBindingIdentity(t *testing.T) {
	l := newLog(t)
	l.mustApply(durableQueue("q"))
	b := queueBinding("amq.headers", "q")
	b.Args = mq.Table{{Key: "b", Value: int32(1)}, {Key: "a", Value: "x"}}
	same := b
	same.Args = mq.Table{{Key: "a", Value: "x"}, {Key: "b", Value: int32(1)}}
	other := b
	other.Key = "k"
	for i, c := range []struct {
		op   Op
		want bool
	}{
		{Bind{b}, true}, {Bind{same}, false}, {Bind{other}, true}, {Unbind{queueBinding("amq.headers", "q")}, false},
		{Unbind{same}, true}, {Unbind{same}, false},
	} {
		if r := l.mustApply(c.op); r.Value != c.want {
			t.Errorf("step %d: got %v, want %v", i, r.Value, c.want)
		}
	}
	checkError(t, l.applyOne(Bind{queueBinding("nope", "neither")}), mq.NotFound, "no exchange 'nope' in vhost '/'")
	checkError(t, l.applyOne(Bind{queueBinding("amq.fanout", "nope")}), mq.NotFound, "no queue 'nope' in vhost '/'")
	checkError(t, l.applyOne(Bind{exchangeBinding("amq.fanout", "nope")}), mq.NotFound, "no exchange 'nope' in vhost '/'")
}

func TestExchangeVersionTracksBindings(t *testing.T) {
	l := newLog(t)
	l.mustApply(durableQueue("q"))
	version := func(name string) uint64 { return l.state.View().Exchange("/", name).Version }
	direct, fanout := version("amq.direct"), version("amq.fanout")
	l.mustApply(Bind{queueBinding("amq.direct", "q")})
	if version("amq.direct") == direct || version("amq.fanout") != fanout {
		t.Error("bind changed the wrong exchange's Version")
	}
	direct = version("amq.direct")
	l.mustApply(Bind{queueBinding("amq.direct", "q")})
	if version("amq.direct") != direct {
		t.Error("a repeated bind changed the Version")
	}
	l.mustApply(Unbind{queueBinding("amq.direct", "q")})
	if version("amq.direct") == direct {
		t.Error("unbind did not change the Version")
	}
}

func TestVHostDeleteCascades(t *testing.T) {
	l := newLog(t)
	l.mustApply(VHostPut{Name: "v"})
	l.mustApply(UserPut{Name: "u"})
	l.mustApply(PermissionSet{User: "u", VHost: "v", Read: ".*"})
	l.mustApply(PermissionSet{User: "u", VHost: "/", Read: ".*"})
	q := durableQueue("q")
	q.VHost = "v"
	l.mustApply(q)
	l.mustApply(Bind{Binding{VHost: "v", Source: "amq.fanout", Destination: "q"}})
	before := l.state.View()
	l.mustApply(VHostDelete{Name: "v"})
	v := l.state.View()
	if v.VHost("v") != nil || v.Queue("v", "q") != nil || v.Exchange("v", "") != nil || v.BindingCount() != 0 ||
		v.Permission("u", "v") != nil || v.Permission("u", "/") == nil {
		t.Error("VHostDelete did not delete exactly the vhost's records")
	}
	if before.Queue("v", "q") == nil || before.BindingCount() != 1 {
		t.Error("an old view changed")
	}
	l.mustApply(UserDelete{Name: "u"})
	if l.state.View().Permission("u", "/") != nil {
		t.Error("a deleted user has a permission")
	}
}

func TestViewCostIndependentOfQueueCount(t *testing.T) {
	l := newLog(t)
	const queues = 50_000
	for i := 0; i < queues; i += 1000 {
		ops := make([]Op, 0, 1000)
		for j := range 1000 {
			ops = append(ops, durableQueue(fmt.Sprintf("queue-%d", i+j)))
		}
		l.apply(ops...)
	}
	allocs := testing.AllocsPerRun(100, func() {
		l.applyOne(Bind{queueBinding("amq.fanout", "queue-1")})
		l.applyOne(Unbind{queueBinding("amq.fanout", "queue-1")})
		l.state.View()
	})
	if allocs > 1000 {
		t.Errorf("%.0f allocations for two changes and a view of %d queues, want at most 1000", allocs, queues)
	}
	b := l.state.AppendTo(nil)
	restored := New()
	if err := restored.Restore(b); err != nil {
		t.Fatal(err)
	}
	if restored.Hash() != l.state.Hash() || restored.View().QueueCount() != queues {
		t.Error("restored state differs")
	}
}

func TestResultsRoundTrip(t *testing.T) {
	q := &Queue{ID: 5, VHost: "/", Name: "q", Durable: true, Group: 1, Args: mq.Table{{Key: "x", Value: int64(1)}}}
	want := []Result{
		{}, {Stale: true}, {Err: &mq.Error{Code: mq.NotFound, Text: "no", ChannelOnly: true}},
		{Value: Declared{Queue: q, Created: true}}, {Value: mq.IncarnationID(9)}, {Value: uint32(3)}, {Value: true},
	}
	got, err := decodeResults(encodeResults(want))
	if err != nil || len(got) != len(want) {
		t.Fatalf("ParseResults = %v, %v; want all of the encoded results", got, err)
	}
	for i := range want {
		g, w := fmt.Sprintf("%+v", got[i]), fmt.Sprintf("%+v", want[i])
		if i == 3 {
			g, w = fmt.Sprintf("%+v", *got[i].Value.(Declared).Queue), fmt.Sprintf("%+v", *q)
		}
		if i != 2 && g != w || i == 2 && *got[i].Err != *want[i].Err {
			t.Errorf("got %s, want %s", g, w)
		}
	}
	if _, err := decodeResults([]byte{2, 0}); err == nil {
		t.Error("ParseResults accepted truncated input")
	}
}

func TestInitialMembersClearedOnGroupStart(t *testing.T) {
	l := newLog(t)
	if _, added := l.state.View().InitialMembers(1); added {
		t.Error("a bootstrap group is reported as added")
	}
	l.apply(AddGroup(3, []mq.NodeID{"n1", "n2"})...)
	members, added := l.state.View().InitialMembers(3)
	if !added || !slices.Equal(members, []mq.NodeID{"n1", "n2"}) || !slices.Equal(l.state.View().Group(3).Replicas, members) {
		t.Errorf("InitialMembers = %v, %v; want [n1 n2], true", members, added)
	}
	l.mustApply(MarkGroupStarted(3))
	if members, added := l.state.View().InitialMembers(3); !added || len(members) > 0 {
		t.Errorf("InitialMembers after the group started = %v, %v; want none, true", members, added)
	}
}

func TestForgetNodeClearsMaintenance(t *testing.T) {
	l := newLog(t)
	l.apply(BeginLeave("n2")...)
	if v := l.state.View(); !v.IsLeaving("n2") || !v.InMaintenance("n2") {
		t.Error("node is not both leaving and in maintenance")
	}
	l.apply(l.state.View().ForgetNode("n2")...)
	if v := l.state.View(); v.IsLeaving("n2") || v.InMaintenance("n2") {
		t.Error("a forgotten node's settings were not deleted")
	}
}

func encodeResults(results []Result) []byte {
	return fields.Encode(nil, func(c *fields.Codec) { ResultsLayout(&results, c) })
}

func decodeResults(b []byte) (results []Result, _ error) {
	err := fields.DecodeAll(b, func(c *fields.Codec) { ResultsLayout(&results, c) })
	return results, err
}
