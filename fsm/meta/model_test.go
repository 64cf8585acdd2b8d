package meta

import (
	"bytes"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"warren/mq"
)

// model is a simple reference implementation of the metadata.
type model struct {
	queues       map[string]mq.IncarnationID // by name: the owner, or 0 for a durable queue
	exchanges    map[string]bool             // by name: whether the exchange is auto-delete
	bindings     map[string]Binding
	incarnations map[mq.NodeID]mq.IncarnationID
	policies     map[string]Policy
	shovels      map[string]string // by name: the parameter's value
	links        map[string]Link
}

func (m *model) dropQueue(name string) {
	delete(m.queues, name)
	m.dropBindings(func(b Binding) bool { return !b.ToExchange && b.Destination == name })
}

func (m *model) dropExchange(name string) {
	delete(m.exchanges, name)
	m.dropBindings(func(b Binding) bool { return b.Source == name || b.ToExchange && b.Destination == name })
}

func (m *model) dropBindings(match func(Binding) bool) {
	var sources []string
	for k, b := range m.bindings {
		if match(b) {
			delete(m.bindings, k)
			sources = append(sources, b.Source)
		}
	}
	for _, x := range sources {
		if m.exchanges[x] && !m.hasBindings(x) {
			m.dropExchange(x)
		}
	}
}

func (m *model) hasBindings(source string) bool {
	for _, b := range m.bindings {
		if b.Source == source {
			return true
		}
	}
	return false
}

func (m *model) endIncarnation(node mq.NodeID) {
	if s, ok := m.incarnations[node]; ok {
		for name, owner := range m.queues {
			if owner == s {
				m.dropQueue(name)
			}
		}
		delete(m.incarnations, node)
	}
}

func (m *model) apply(op Op, index uint64) {
	switch op := op.(type) {
	case QueueDeclare:
		_, exists := m.queues[op.Name]
		if alive := slices.Contains(slices.Collect(maps.Values(m.incarnations)), op.Owner); !exists && (op.Owner == 0 || alive) {
			m.queues[op.Name] = op.Owner
		}
	case QueueDelete:
		m.dropQueue(op.Name)
	case ExchangeDeclare:
		if _, exists := m.exchanges[op.Name]; !exists {
			m.exchanges[op.Name] = op.AutoDelete
		}
	case ExchangeDelete:
		if !op.IfUnused || !m.hasBindings(op.Name) {
			m.dropExchange(op.Name)
		}
	case Bind:
		_, hasDestination := m.queues[op.Destination]
		if op.ToExchange {
			_, hasDestination = m.exchanges[op.Destination]
		}
		if _, hasSource := m.exchanges[op.Source]; hasSource && hasDestination {
			m.bindings[fmt.Sprint(op.Binding)] = op.Binding
		}
	case Unbind:
		key := fmt.Sprint(op.Binding)
		m.dropBindings(func(b Binding) bool { return fmt.Sprint(b) == key })
	case PolicySet:
		m.policies[op.Name] = op.Policy
	case PolicyClear:
		delete(m.policies, op.Name)
	case IncarnationBegin:
		m.endIncarnation(op.Node)
		m.incarnations[op.Node] = mq.IncarnationID(index)
	case IncarnationEnd:
		for node, s := range m.incarnations {
			if s == op.Incarnation {
				m.endIncarnation(node)
			}
		}
	default:
		m.applyLinkOp(op, 1<<24+index)
	}
}

func (m *model) applyLinkOp(op Op, epoch uint64) {
	hasEpoch := func(id LinkID, epoch uint64) bool { return epoch != 0 && m.links[id.Name].Epoch == epoch }
	switch op := op.(type) {
	case ParameterSet:
		m.shovels[op.Name] = op.Value
	case ParameterClear:
		if l, ok := m.links[op.Name]; ok && m.shovels[op.Name] != "" {
			m.links[op.Name] = Link{ID: l.ID, Owner: l.Owner, Epoch: epoch}
		}
		delete(m.shovels, op.Name)
	case LinkAssign:
		if l := m.links[op.ID.Name]; l.Epoch == op.Epoch && (op.Owner == 0 || slices.Contains(slices.Collect(maps.Values(m.incarnations)), op.Owner)) {
			m.links[op.ID.Name] = Link{op.ID, op.Owner, epoch, l.State}
		}
	case LinkSave:
		if hasEpoch(op.ID, op.Epoch) {
			m.links[op.ID.Name] = Link{op.ID, m.links[op.ID.Name].Owner, op.Epoch, op.State}
		}
	case LinkFinish:
		if hasEpoch(op.ID, op.Epoch) && m.shovels[op.ID.Name] == op.Expected {
			m.applyLinkOp(ParameterClear{Name: op.ID.Name}, epoch)
		}
	case LinkDrop:
		if hasEpoch(op.ID, op.Epoch) {
			delete(m.links, op.ID.Name)
		}
	}
}

func (m *model) checkLinks(t *rapid.T, v *View) {
	shovels, links := map[string]string{}, map[string]Link{}
	for p := range v.Parameters("shovel") {
		shovels[p.Name] = p.Value
	}
	for l := range v.Links() {
		links[l.ID.Name] = *l
	}
	if !maps.Equal(shovels, m.shovels) || !maps.Equal(links, m.links) {
		t.Fatalf("shovels = %v, links = %v; want %v and %v", shovels, links, m.shovels, m.links)
	}
}

// drawLinkOp generates an operation on a shovel. The operation usually carries the link's current epoch.
func (m *model) drawLinkOp(t *rapid.T, incarnations []mq.IncarnationID) Op {
	id := LinkID{Kind: "shovel", VHost: "/", Name: rapid.SampledFrom([]string{"s1", "s2"}).Draw(t, "shovel")}
	value := rapid.SampledFrom([]string{"1", "2"}).Draw(t, "value")
	epoch := m.links[id.Name].Epoch
	epoch = rapid.SampledFrom([]uint64{epoch, epoch, epoch, epoch - 1, 0}).Draw(t, "epoch")
	assign := LinkAssign{id, epoch, rapid.SampledFrom(append([]mq.IncarnationID{0}, incarnations...)).Draw(t, "owner")}
	return rapid.SampledFrom([]Op{
		assign, ParameterSet{Parameter{VHost: "/", Component: "shovel", Name: id.Name, Value: value}}, LinkSave{id, epoch, value},
		LinkFinish{id, epoch, value}, ParameterClear{"/", "shovel", id.Name}, LinkDrop{id, epoch},
	}).Draw(t, "link op")
}

// effectiveArgs returns the effective arguments of a queue that was declared without any.
func (m *model) effectiveArgs(queue string) mq.Table {
	var best *Policy
	for _, name := range slices.Sorted(maps.Keys(m.policies)) {
		p := m.policies[name]
		if ok, _ := regexp.MatchString(p.Pattern, queue); ok && (best == nil || p.Priority > best.Priority) {
			best = &p
		}
	}
	if best == nil {
		return nil
	}
	return mq.Table{{Key: "x-max-length", Value: best.Definition[0].Value}}
}

func (m *model) check(t *rapid.T, v *View) {
	var queues, exchanges, bindings []string
	for q := range v.EachQueue("/") {
		queues = append(queues, q.Name)
		if v.QueueByID(q.ID) != q || q.Owner != m.queues[q.Name] {
			t.Fatalf("queue = %+v, want owner %d and the same record from QueueByID", q, m.queues[q.Name])
		}
		if !slices.Contains(slices.Collect(v.QueuesOf(q.Group)), q) {
			t.Fatalf("queue %s is not in its group", q.Name)
		}
		if got, want := q.EffectiveArgs(), m.effectiveArgs(q.Name); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("queue %s has effective arguments %v, want %v", q.Name, got, want)
		}
	}
	for x := range v.EachExchange("/") {
		if x.Name != "" && !bytes.HasPrefix([]byte(x.Name), []byte("amq.")) {
			exchanges = append(exchanges, x.Name)
		}
		var fromRecord []*Binding
		for b := range x.BindingsSince(nil) {
			fromRecord = append(fromRecord, b)
		}
		if fromIndex := slices.Collect(v.BindingsFrom("/", x.Name)); !slices.Equal(fromRecord, fromIndex) {
			t.Fatalf("exchange %s: BindingsSince = %v, BindingsFrom = %v", x.Name, fromRecord, fromIndex)
		}
		for b := range v.BindingsFrom("/", x.Name) {
			bindings = append(bindings, fmt.Sprint(*b))
			bindingsTo := v.BindingsToQueue
			if b.ToExchange {
				bindingsTo = v.BindingsToExchange
			}
			if !slices.Contains(slices.Collect(bindingsTo("/", b.Destination)), b) {
				t.Fatalf("binding %v is missing from the index by destination", b)
			}
		}
	}
	slices.Sort(bindings)
	for kind, pair := range map[string][2][]string{
		"queues":    {queues, slices.Sorted(maps.Keys(m.queues))},
		"exchanges": {exchanges, slices.Sorted(maps.Keys(m.exchanges))},
		"bindings":  {bindings, slices.Sorted(maps.Keys(m.bindings))},
	} {
		if !slices.Equal(pair[0], pair[1]) {
			t.Fatalf("%s: got %q, model has %q", kind, pair[0], pair[1])
		}
	}
	if v.BindingCount() != len(m.bindings) || v.QueueCount() != len(m.queues) {
		t.Fatalf("BindingCount = %d, QueueCount = %d; want the model's counts", v.BindingCount(), v.QueueCount())
	}
}

// drawOp generates a random operation. incarnations lists the incarnations that have begun so far.
func drawOp(t *rapid.T, incarnations []mq.IncarnationID) Op {
	queue := rapid.SampledFrom([]string{"q1", "q2", "q3"})
	exchange := rapid.SampledFrom([]string{"x1", "x2", "x3", "x4"})
	binding := func() Binding {
		b := Binding{VHost: "/", Source: exchange.Draw(t, "source"), Key: rapid.SampledFrom([]string{"", "k"}).Draw(t, "key")}
		if b.ToExchange = rapid.Bool().Draw(t, "to exchange"); b.ToExchange {
			b.Destination = exchange.Draw(t, "destination")
		} else {
			b.Destination = queue.Draw(t, "destination")
		}
		return b
	}
	switch rapid.IntRange(0, 13).Draw(t, "op") {
	case 0, 1:
		return durableQueue(queue.Draw(t, "queue"))
	case 2:
		if len(incarnations) > 0 {
			s := rapid.SampledFrom(incarnations).Draw(t, "session")
			q := exclusiveQueue(queue.Draw(t, "queue"), s, 1)
			q.Exclusive = false
			return q
		}
		return durableQueue(queue.Draw(t, "queue"))
	case 3:
		return QueueDelete{VHost: "/", Name: queue.Draw(t, "queue")}
	case 4, 5:
		return ExchangeDeclare{VHost: "/", Name: exchange.Draw(t, "exchange"), Type: "topic",
			AutoDelete: rapid.Bool().Draw(t, "auto-delete")}
	case 6:
		return ExchangeDelete{VHost: "/", Name: exchange.Draw(t, "exchange"), IfUnused: rapid.Bool().Draw(t, "if unused")}
	case 7, 8, 9:
		return Bind{binding()}
	case 10:
		return Unbind{binding()}
	case 11:
		p := policyOp(rapid.SampledFrom([]string{"p1", "p2"}).Draw(t, "policy"), rapid.SampledFrom([]string{"", "^q1$", "[23]"}).Draw(t, "pattern"),
			rapid.Int64Range(0, 2).Draw(t, "priority"), "max-length", rapid.Int64Range(0, 3).Draw(t, "max-length"))
		if rapid.IntRange(0, 3).Draw(t, "clear") == 0 {
			return PolicyClear{VHost: "/", Name: p.Name}
		}
		return p
	}
	if len(incarnations) > 0 && rapid.Bool().Draw(t, "end") {
		return IncarnationEnd{Incarnation: rapid.SampledFrom(incarnations).Draw(t, "session")}
	}
	return IncarnationBegin{Node: rapid.SampledFrom([]mq.NodeID{"n1", "n2"}).Draw(t, "node")}
}

// Three states apply the same log. One creates a View after every entry, one only at the end, and one is
// restored from its own snapshot at random points.
func TestStateMatchesModel(t *testing.T) {
	base := newLog(t)
	snapshot := base.state.AppendTo(nil)
	rapid.Check(t, func(t *rapid.T) {
		eager, lazy, restored := New(), New(), New()
		for _, s := range []*State{eager, lazy, restored} {
			if err := s.Restore(snapshot); err != nil {
				t.Fatal(err)
			}
		}
		m := &model{map[string]mq.IncarnationID{}, map[string]bool{}, map[string]Binding{}, map[mq.NodeID]mq.IncarnationID{}, map[string]Policy{}, map[string]string{}, map[string]Link{}}
		var incarnations []mq.IncarnationID
		index := base.index
		for range rapid.IntRange(1, 60).Draw(t, "entries") {
			index++
			draw := rapid.SampledFrom([]func(*rapid.T, []mq.IncarnationID) Op{drawOp, drawOp, m.drawLinkOp})
			op := draw.Draw(t, "subject")(t, incarnations)
			entry := AppendEntry(nil, 1, int64(index), op)
			results := make([][]Result, 0, 3)
			for _, s := range []*State{eager, lazy, restored} {
				r, _, err := s.Apply(index, 1, entry)
				if err != nil {
					t.Fatal(err)
				}
				results = append(results, r)
			}
			for _, r := range results[1:] {
				if !bytes.Equal(encodeResults(r), encodeResults(results[0])) {
					t.Fatalf("results differ: %v and %v", r, results[0])
				}
			}
			if s, ok := results[0][0].Value.(mq.IncarnationID); ok {
				incarnations = append(incarnations, s)
			}
			m.apply(op, index)
			m.check(t, eager.View())
			m.checkLinks(t, eager.View())
			if rapid.IntRange(0, 5).Draw(t, "restore") == 0 {
				b := restored.AppendTo(nil)
				restored = New()
				if err := restored.Restore(b); err != nil {
					t.Fatal(err)
				}
			}
		}
		want := eager.AppendTo(nil)
		if !bytes.Equal(want, lazy.AppendTo(nil)) || !bytes.Equal(want, restored.AppendTo(nil)) {
			t.Fatal("states that applied the same log have different snapshots")
		}
	})
}

func TestCorruptInputDoesNotPanic(t *testing.T) {
	l := newLog(t)
	l.mustApply(durableQueue("q"))
	l.mustApply(Bind{queueBinding("amq.fanout", "q")})
	l.mustApply(policyOp("p", "^q", 1, "max-length", int64(3)))
	l.mustApply(TopicPermissionSet{User: "guest", VHost: "/", Exchange: "amq.topic", Write: "w"})
	l.mustApply(TracingSet{VHost: "/", On: true})
	l.mustApply(ParameterSet{shovel("1")})
	l.mustApply(LinkAssign{ID: shovelID})
	snapshot := l.state.AppendTo(nil)
	rapid.Check(t, func(t *rapid.T) {
		b := slices.Clone(snapshot)
		for range rapid.IntRange(1, 4).Draw(t, "faults") {
			b[rapid.IntRange(0, len(b)-1).Draw(t, "at")] = rapid.Byte().Draw(t, "byte")
		}
		b = b[:rapid.IntRange(0, len(b)).Draw(t, "cut")]
		_ = New().Restore(b)
		_, _ = ParseOps(b)
		_, _ = decodeResults(b)
	})
}
