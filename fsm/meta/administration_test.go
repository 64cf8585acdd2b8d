package meta

import (
	"fmt"
	"slices"
	"testing"

	"warren/mq"
)

func TestUserAddAndUpdate(t *testing.T) {
	l := newLog(t)
	hash := func(p string) string { return HashPassword([4]byte{7}, p) }
	l.mustApply(UserAdd{Name: "bob", PasswordHash: hash("a"), Tags: []string{"management"}})
	checkError(t, l.applyOne(UserAdd{Name: "bob", PasswordHash: hash("b")}), mq.PreconditionFailed, `User "bob" already exists`)
	l.mustApply(UserPassword{Name: "bob", PasswordHash: hash("c")})
	l.mustApply(UserTags{Name: "bob", Tags: []string{"administrator"}})
	u := l.state.View().User("bob")
	if !u.CheckPassword("c") || u.CheckPassword("a") || !slices.Equal(u.Tags, []string{"administrator"}) {
		t.Errorf("bob = %+v, want password c and the administrator tag", u)
	}
	for _, op := range []Op{UserPassword{Name: "eve"}, UserTags{Name: "eve"}, PermissionSet{User: "eve", VHost: "/"},
		TopicPermissionSet{User: "eve", VHost: "/", Exchange: "amq.topic"}} {
		checkError(t, l.applyOne(op), mq.NotFound, `User "eve" does not exist`)
	}
}

// A node retries an unanswered proposal, which may already be committed.
func TestUserAddIdempotent(t *testing.T) {
	l := newLog(t)
	add := UserAdd{Name: "bob", PasswordHash: HashPassword([4]byte{7}, "a"), Tags: []string{"management"}}
	for range 2 {
		if r := l.applyOne(add); r.Err != nil || r.Value != true {
			t.Errorf("UserAdd = %+v, want true", r)
		}
	}
	l.mustApply(UserAdd{Name: "eve"})
	checkError(t, l.applyOne(UserAdd{Name: "eve"}), mq.PreconditionFailed, `User "eve" already exists`)
}

func TestTopicPermissionCascadingDelete(t *testing.T) {
	l := newLog(t)
	setPermission := func(user, vhost, exchange string) {
		l.mustApply(TopicPermissionSet{User: user, VHost: vhost, Exchange: exchange, Write: "^w", Read: "^r"})
	}
	l.mustApply(VHostPut{Name: "v"})
	l.mustApply(UserAdd{Name: "bob"})
	setPermission("bob", "/", "amq.topic")
	setPermission("bob", "/", "other")
	setPermission("bob", "v", "amq.topic")
	setPermission("guest", "v", "amq.topic")
	if p := l.state.View().TopicPermission("bob", "/", "other"); p == nil || p.Write != "^w" || p.Read != "^r" {
		t.Errorf("topic permission = %+v, want write ^w and read ^r", p)
	}
	remaining := func() (out []string) {
		for p := range l.state.View().TopicPermissions() {
			out = append(out, p.User+p.VHost+p.Exchange)
		}
		return out
	}
	l.mustApply(TopicPermissionClear{User: "bob", VHost: "/", Exchange: "other"})
	if got, want := remaining(), []string{"bob/amq.topic", "bobvamq.topic", "guestvamq.topic"}; !slices.Equal(got, want) {
		t.Errorf("remaining permissions = %q, want %q", got, want)
	}
	l.mustApply(VHostDelete{Name: "v"})
	if got, want := remaining(), []string{"bob/amq.topic"}; !slices.Equal(got, want) {
		t.Errorf("remaining permissions = %q, want %q", got, want)
	}
	setPermission("bob", "/", "other")
	_, changes := l.apply(UserDelete{Name: "bob"})
	if len(remaining()) > 0 || !slices.Contains(changes, Change(UserDeleted{"bob"})) {
		t.Errorf("remaining permissions = %q, changes = %v; want no permissions and a UserDeleted", remaining(), changes)
	}
	if r := l.mustApply(TopicPermissionClear{User: "bob", VHost: "/", All: true}); r.Value != false {
		t.Errorf("clearing no permissions = %v, want false", r.Value)
	}
}

func TestTracingSet(t *testing.T) {
	l := newLog(t)
	if r := l.mustApply(TracingSet{VHost: "/", On: true}); r.Value != true || !l.state.View().Tracing("/") {
		t.Errorf("TracingSet = %v, Tracing() = %v; want both true", r.Value, l.state.View().Tracing("/"))
	}
	if r := l.mustApply(VHostPut{Name: "/", Description: "d"}); r.Value != false || !l.state.View().Tracing("/") {
		t.Error("updating the description turned tracing off")
	}
	l.mustApply(TracingSet{VHost: "/"})
	if l.state.View().Tracing("/") {
		t.Error("tracing is still on")
	}
	l.mustApply(VHostPut{Name: "v"})
	l.mustApply(TracingSet{VHost: "v", On: true})
	l.mustApply(VHostDelete{Name: "v"})
	l.mustApply(VHostPut{Name: "v"})
	if l.state.View().Tracing("v") {
		t.Error("a recreated vhost inherited the tracing setting")
	}
	checkError(t, l.applyOne(TracingSet{VHost: "nope", On: true}), mq.NotFound, "Virtual host 'nope' does not exist")
}

func policyOp(name, pattern string, priority int64, definition ...any) PolicySet {
	p := Policy{VHost: "/", Name: name, Pattern: pattern, ApplyTo: ApplyToAll, Priority: priority}
	for i := 0; i < len(definition); i += 2 {
		p.Definition = append(p.Definition, mq.Field{Key: definition[i].(string), Value: definition[i+1]})
	}
	return PolicySet{p}
}

func asOperatorPolicy(p PolicySet) PolicySet {
	p.Operator = true
	return p
}

func withApplyTo(kind string, p PolicySet) PolicySet {
	p.ApplyTo = kind
	return p
}

func TestEffectiveArguments(t *testing.T) {
	args := func(kv ...any) mq.Table { return policyOp("", "", 0, kv...).Definition }
	for _, c := range []struct {
		name string
		args mq.Table
		ops  []Op
		want mq.Table
	}{
		{"no policy", args("x-max-length", int32(5)), nil, args("x-max-length", int32(5))},
		{"added", nil, []Op{policyOp("p", "^q", 0, "max-length", int64(7))}, args("x-max-length", int64(7))},
		{"no match", nil, []Op{policyOp("p", "^z", 0, "max-length", int64(7))}, nil},
		{"lower argument wins", args("x-max-length", int32(5)), []Op{policyOp("p", "", 0, "max-length", int64(7))}, args("x-max-length", int64(5))},
		{"policy's retry type wins", args("x-delayed-retry-type", "all"), []Op{policyOp("p", "", 0, "delayed-retry-type", "failed")}, args("x-delayed-retry-type", "failed")},
		{"lower policy value wins", args("x-max-length", int32(9)), []Op{policyOp("p", "", 0, "max-length", int64(7))}, args("x-max-length", int64(7))},
		{"non-numeric argument wins", args("x-overflow", "drop-head"), []Op{policyOp("p", "", 0, "overflow", "reject-publish")}, args("x-overflow", "drop-head")},
		{"policy caps unlimited deliveries", args("x-delivery-limit", int32(-1)), []Op{policyOp("p", "", 0, "delivery-limit", int64(3))}, args("x-delivery-limit", int64(3))},
		{"only highest priority applies", nil,
			[]Op{policyOp("a", "", 1, "max-length", int64(1), "expires", int64(9)), policyOp("b", "", 2, "max-length", int64(2)), policyOp("c", "", 0, "message-ttl", int64(3))},
			args("x-max-length", int64(2))},
		{"equal priority: first by name", nil, []Op{policyOp("b", "", 1, "max-length", int64(2)), policyOp("a", "", 1, "max-length", int64(1))}, args("x-max-length", int64(1))},
		{"operator caps policy", nil,
			[]Op{policyOp("p", "", 9, "max-length", int64(7), "overflow", "drop-head"), asOperatorPolicy(policyOp("p", "", 0, "max-length", int64(5), "expires", int64(4)))},
			args("x-max-length", int64(5), "x-overflow", "drop-head", "x-expires", int64(4))},
		{"operator raises minimum retry delay", nil,
			[]Op{policyOp("p", "", 9, "delayed-retry-max", int64(70), "delayed-retry-min", int64(7)), asOperatorPolicy(policyOp("p", "", 0, "delayed-retry-max", int64(90), "delayed-retry-min", int64(9)))},
			args("x-delayed-retry-max", int64(70), "x-delayed-retry-min", int64(9))},
		{"operator caps argument", args("x-max-length", int32(6)), []Op{asOperatorPolicy(policyOp("p", "", 0, "max-length", int64(5)))}, args("x-max-length", int64(5))},
		{"classic", nil, []Op{withApplyTo(ApplyToQuorum, policyOp("p", "", 1, "max-length", int64(1))), withApplyTo(ApplyToClassic, policyOp("o", "", 0, "max-length", int64(2)))}, args("x-max-length", int64(2))},
		{"quorum", args("x-queue-type", "quorum"), []Op{withApplyTo(ApplyToQuorum, policyOp("p", "", 0, "max-length", int64(1))), withApplyTo(ApplyToClassic, policyOp("o", "", 1, "max-length", int64(2)))},
			args("x-queue-type", "quorum", "x-max-length", int64(1))},
		{"queues", nil, []Op{withApplyTo(ApplyToQueues, policyOp("p", "", 0, "max-length", int64(1)))}, args("x-max-length", int64(1))},
		{"exchange policy does not apply", nil, []Op{withApplyTo(ApplyToExchanges, policyOp("p", "", 0, "max-length", int64(1)))}, nil},
		{"stream policy does not apply", nil, []Op{withApplyTo(ApplyToStreams, policyOp("p", "", 0, "max-length", int64(1)))}, nil},
		{"cleared", nil, []Op{policyOp("p", "", 0, "max-length", int64(1)), PolicyClear{VHost: "/", Name: "p"}}, nil},
		{"replaced", nil, []Op{policyOp("p", "", 0, "max-length", int64(1)), policyOp("p", "", 0, "max-length", int64(2))}, args("x-max-length", int64(2))},
		{"broken pattern", nil, []Op{policyOp("p", "(", 0, "max-length", int64(1))}, nil},
	} {
		declaredBefore, declaredAfter := newLog(t), newLog(t)
		q := durableQueue("q")
		q.Args = c.args
		declaredBefore.mustApply(q)
		for _, op := range c.ops {
			declaredBefore.mustApply(op)
			declaredAfter.mustApply(op)
		}
		declaredAfter.mustApply(q)
		restored := New()
		if err := restored.Restore(declaredBefore.state.AppendTo(nil)); err != nil {
			t.Fatal(err)
		}
		for when, v := range map[string]*View{"before": declaredBefore.state.View(), "after": declaredAfter.state.View(), "restored": restored.View()} {
			if got := v.Queue("/", "q").EffectiveArgs(); fmt.Sprint(got) != fmt.Sprint(c.want) {
				t.Errorf("%s, declared %s the policies: got %v, want %v", c.name, when, got, c.want)
			}
			if got := v.PolicyArgs("/", "q", c.args); fmt.Sprint(got) != fmt.Sprint(c.want) {
				t.Errorf("%s, %s: PolicyArgs = %v, want %v", c.name, when, got, c.want)
			}
			if got := v.Queue("/", "q").Args; fmt.Sprint(got) != fmt.Sprint(c.args) {
				t.Errorf("%s: declared arguments = %v, want them unchanged", c.name, got)
			}
		}
	}
}

func TestPolicyAffectsOnlyMatchingObjects(t *testing.T) {
	l := newLog(t)
	l.mustApply(VHostPut{Name: "v"})
	for _, name := range []string{"a", "b"} {
		l.mustApply(durableQueue(name))
		inOtherVHost := durableQueue(name)
		inOtherVHost.VHost = "v"
		l.mustApply(inOtherVHost)
	}
	before := l.state.View()
	version := before.Exchange("/", "amq.direct").Version
	_, changes := l.apply(policyOp("p", "^a", 0, "max-length", int64(3), "alternate-exchange", "ae"))
	if len(changes) != 1 || changes[0].(QueueChanged).Queue.Name != "a" || changes[0].(QueueChanged).Queue.VHost != "/" {
		t.Errorf("changes = %v, want one QueueChanged for queue a in vhost /", changes)
	}
	v := l.state.View()
	if q := v.Queue("/", "a"); q.Policy().Name != "p" || v.QueueByID(q.ID) != q || !slices.Contains(slices.Collect(v.QueuesOf(1)), q) {
		t.Errorf("queue a = %+v, want policy p and the same record in every index", q)
	}
	x := v.Exchange("/", "amq.direct")
	if ae, _ := x.EffectiveArgs().String("alternate-exchange"); ae != "ae" || x.Version != version {
		t.Errorf("amq.direct = %+v, want the policy applied and the same Version", x)
	}
	if before.Queue("/", "a").Policy() != nil || v.Queue("/", "b").Policy() != nil || v.Queue("v", "a").Policy() != nil {
		t.Error("the policy applies to an object that it does not match")
	}
	l.mustApply(Bind{queueBinding("amq.direct", "a")}) // creates a new exchange record
	if ae, _ := l.state.View().Exchange("/", "amq.direct").EffectiveArgs().String("alternate-exchange"); ae != "ae" {
		t.Error("the exchange lost its policy after a bind")
	}
	if _, changes := l.apply(PolicyClear{VHost: "/", Name: "p", Operator: true}); len(changes) != 0 {
		t.Errorf("clearing a missing operator policy: changes = %v, want none", changes)
	}
	if _, changes := l.apply(PolicyClear{VHost: "/", Name: "p"}); len(changes) != 1 || l.state.View().Queue("/", "a").Policy() != nil {
		t.Errorf("changes = %v, want one that removes the policy from queue a", changes)
	}
	p := policyOp("p", "", 0, "max-length", int64(3))
	p.VHost = "nope"
	checkError(t, l.applyOne(p), mq.NotFound, "Virtual host 'nope' does not exist")
	p.VHost = "v"
	l.mustApply(p)
	l.mustApply(VHostDelete{Name: "v"})
	l.mustApply(VHostPut{Name: "v"})
	if l.state.View().Policy("v", "p") != nil {
		t.Error("a new vhost has the policies of an old one")
	}
}

// An older snapshot is the newest one without its last tables, and an empty table is one zero byte.
func TestRestoreEveryVersion(t *testing.T) {
	l := newLog(t)
	l.mustApply(durableQueue("q"))
	current := l.state.AppendTo(nil)

	for version, missingTables := range map[byte]int{1: 10, 2: 7, 3: 6, 4: 5, 5: 3, 6: 2, 7: 1} {
		old := slices.Clone(current[:len(current)-missingTables])
		if err := New().Restore(old); err == nil {
			t.Errorf("Restore accepted a snapshot that lacks %d tables", missingTables)
		}

		old[1] = version
		s := New()
		if err := s.Restore(old); err != nil || s.Hash() != l.state.Hash() {
			t.Errorf("the state restored from version %d differs from the original: %v", version, err)
		}
	}
}

// BenchmarkPolicyChange changes one of 1000 policies, with 20,000 queues.
func BenchmarkPolicyChange(b *testing.B) {
	for name, pattern := range map[string]string{"matches no queue": `^other\..*$`, "matches all queues": `^q`} {
		b.Run(name, func(b *testing.B) {
			s := New()
			index, ops := uint64(0), []Op{ClusterInit{ClusterID: "c", Groups: [][]mq.NodeID{{"n"}}, DefaultVHost: "/"}}
			for i := range 1000 {
				ops = append(ops, policyOp(fmt.Sprint("p", i), fmt.Sprintf(`zz%d\..*x$`, i), int64(i), "max-length", int64(5)))
			}
			for i := range 20_000 {
				ops = append(ops, durableQueue(fmt.Sprint("q", i)))
			}
			apply := func(ops ...Op) {
				index++
				if _, _, err := s.Apply(index, 1, AppendEntry(nil, 1, 0, ops...)); err != nil {
					b.Fatal(err)
				}
			}
			for batch := range slices.Chunk(ops, OpsMax) {
				apply(batch...)
			}
			for n := int64(0); b.Loop(); n++ {
				apply(policyOp("p0", pattern, 0, "max-length", n))
			}
		})
	}
}
