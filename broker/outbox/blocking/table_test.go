package blocking

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"warren/broker/peer"
	"warren/broker/peer/peertest"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// cluster has a Table for each of three nodes, which exchange their frames at once.
type cluster struct {
	view   *meta.View
	tables map[mq.NodeID]*Table
}

type lane struct {
	peertest.Isolated
	*cluster
	self mq.NodeID
}

func (l lane) Self() mq.NodeID { return l.self }

func (l lane) Peers() (peers []mq.NodeID) {
	for id := range l.tables {
		if id != l.self {
			peers = append(peers, id)
		}
	}
	return peers
}

func (l lane) Send(to mq.NodeID, frame []byte) bool {
	p := new(fields.Read(frame))
	switch p.Byte() {
	case peer.FrameDiskReport:
		l.tables[to].ReceiveDiskReport(l.self, p)
	case peer.FrameRoom:
		l.tables[to].ReceiveRoom(l.self, p)
	default:
		l.tables[to].ReceiveQuotaReport(l.self, p)
	}
	return true
}

func newCluster(t *testing.T) *cluster {
	nodes := []mq.NodeID{"a", "b", "c"}
	c := &cluster{view: meta.New().View(), tables: map[mq.NodeID]*Table{}}
	c.apply(t, meta.ClusterInit{ClusterID: "c", Groups: [][]mq.NodeID{nodes}, DefaultUser: "u", DefaultVHost: "/"})
	for _, id := range nodes {
		c.tables[id] = New(lane{cluster: c, self: id}, func() *meta.View { return c.view }, func() {})
	}
	return c
}

func (c *cluster) apply(t *testing.T, op meta.Op) {
	t.Helper()
	var r meta.Result
	if c.view, r = c.view.With(op); r.Err != nil {
		t.Fatal(r.Err)
	}
}

func (c *cluster) declare(t *testing.T, name string) mq.QueueID {
	c.apply(t, meta.QueueDeclare{VHost: "/", Name: name, Durable: true, Group: 1})
	return c.view.Queue("/", name).ID
}

func (c *cluster) kill(node mq.NodeID) {
	delete(c.tables, node)
	for _, table := range c.tables {
		table.PeerDown(node)
	}
}

// setUsage makes a node the leader of the group, whose vhost has a quota of 1000 bytes.
func (c *cluster) setUsage(leader mq.NodeID, term uint64, bytes int64) {
	c.report(leader, GroupUsage{Group: 1, Term: term, Bytes: map[string]VHostBytes{"/": {Used: bytes}}})
}

func (c *cluster) report(leader mq.NodeID, usage GroupUsage) {
	quotas := map[string]int64{"/": 1000}
	for id, table := range c.tables {
		table.SetQuotaReport(quotas, table.quotaReports[id])
	}
	c.tables[leader].SetQuotaReport(quotas, QuotaReport{usage})
}

func (c *cluster) expectBlocked(t *testing.T, id mq.QueueID, want bool) {
	t.Helper()
	for node, table := range c.tables {
		if got := table.Blocks(id); got != want || (table.Reason(id) != "") != want {
			t.Errorf("node %s: blocks queue %d = %t with reason %q, want %t", node, id, got, table.Reason(id), want)
		}
	}
}

func shortOf(queues ...LargeQueue) DiskReport { return DiskReport{NearlyShort: true, Largest: queues} }

func TestOneShortDiskBlocksUnlessAMajorityHasRoom(t *testing.T) {
	for name, step := range map[string]func(*cluster, LargeQueue){
		"a second disk is nearly short": func(c *cluster, _ LargeQueue) { c.tables["b"].SetDiskReport(shortOf()) },
		"a node with room is down":      func(c *cluster, _ LargeQueue) { c.kill("b") },
		"the node is freeing its log": func(c *cluster, q LargeQueue) {
			c.tables["a"].SetDiskReport(DiskReport{NearlyShort: true, Largest: []LargeQueue{q}, IsFreeing: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			large, small := LargeQueue{ID: c.declare(t, "large")}, c.declare(t, "small")
			c.tables["a"].SetDiskReport(shortOf(large))
			c.expectBlocked(t, large.ID, false)

			step(c, large)
			c.expectBlocked(t, large.ID, true)
			c.expectBlocked(t, small, false)

			c.tables["a"].SetDiskReport(DiskReport{})
			c.expectBlocked(t, large.ID, false)
		})
	}
}

func TestOneCriticalDiskCountsOnlyWithoutAMajority(t *testing.T) {
	c := newCluster(t)
	c.tables["a"].SetDiskReport(DiskReport{NearlyShort: true, IsCritical: true})
	if node := c.tables["c"].FindCriticalDisk(1); node != "" {
		t.Errorf("two replicas have room, but got %q", node)
	}

	c.kill("b")
	if node := c.tables["c"].FindCriticalDisk(1); node != "a" {
		t.Errorf("one replica has room, but got %q", node)
	}
}

func TestReasonFitsConnectionBlocked(t *testing.T) {
	c := newCluster(t)
	id := c.declare(t, "x"+strings.Repeat("é", 127))
	c.setUsage("a", 1, 1000)
	if reason := c.tables["a"].Reason(id); len(reason) > 255 || !utf8.ValidString(reason) || !strings.Contains(reason, "xéé") {
		t.Errorf("reason = %q", reason)
	}
}

func TestQuotaHoldsThroughAFailover(t *testing.T) {
	c := newCluster(t)
	id := c.declare(t, "q")
	c.setUsage("a", 1, 999)
	c.expectBlocked(t, id, false)

	c.setUsage("a", 1, 1000)
	c.kill("a")
	c.expectBlocked(t, id, true)

	c.setUsage("b", 2, 10)
	c.setUsage("c", 1, 1000) // a deposed leader
	c.expectBlocked(t, id, false)
}

func TestQueuesThatKeepUpGoOnUntilTheCeiling(t *testing.T) {
	c := newCluster(t)
	backlog, busy := c.declare(t, "backlog"), c.declare(t, "busy")
	for _, admitted := range []int64{249, 250} {
		bytes := map[string]VHostBytes{"/": {Used: 5000, Admitted: admitted}}
		c.report("a", GroupUsage{Group: 1, Term: 1, Bytes: bytes, KeepingUp: []mq.QueueID{busy}})
		c.expectBlocked(t, backlog, true)
		c.expectBlocked(t, busy, admitted == 250)
	}
}

func TestOnlyBacklogsWaitBesideWorkersUntilTheAllowanceIsUsed(t *testing.T) {
	c := newCluster(t)
	c.apply(t, meta.SetLevel(meta.LevelNewest))
	backlog, failed := c.declare(t, "backlog"), c.declare(t, "failed")
	for _, step := range []struct {
		gained int64
		worked []string
		blocks bool
	}{{0, nil, true}, {1249, []string{"/"}, false}, {1250, []string{"/"}, true}} {
		bytes, gained := map[string]VHostBytes{"/": {Used: 5000}}, map[string]int64{"/": step.gained}
		c.report("a", GroupUsage{Group: 1, Term: 1, Bytes: bytes, Backlogs: []mq.QueueID{backlog}, Worked: step.worked, Gained: gained})
		c.expectBlocked(t, backlog, true)
		c.expectBlocked(t, failed, step.blocks)
	}
}

func TestQuotaDelaysOnlyHandoversThatMultiply(t *testing.T) {
	c := newCluster(t)
	from, to := c.declare(t, "from"), c.declare(t, "to")
	c.setUsage("a", 1, 2000)
	for _, multiplies := range []bool{false, true} {
		if got := c.tables["b"].Delays(Handover{From: from, To: to, Multiplies: multiplies}); got != multiplies {
			t.Errorf("multiplies = %t: delays = %t", multiplies, got)
		}
	}
}

func TestBlockedQueuesDoNotWaitForEachOtherForGood(t *testing.T) {
	c := newCluster(t)
	work, retry, other := c.declare(t, "work"), c.declare(t, "retry"), c.declare(t, "other")
	for _, table := range c.tables {
		table.SetDiskReport(shortOf(LargeQueue{ID: work, OnlyHandovers: true}, LargeQueue{ID: retry}))
	}

	var delayed []Handover
	for _, h := range []Handover{{From: retry, To: work}, {From: work, To: retry}, {From: other, To: work}, {From: work, To: other}} {
		if c.tables["a"].Delays(h) {
			delayed = append(delayed, h)
		}
	}
	if want := []Handover{{From: work, To: retry}, {From: other, To: work}}; !slices.Equal(delayed, want) {
		t.Errorf("delayed = %v, want %v", delayed, want)
	}
}

func TestGrowthIsSignalledBeforeAQuotaIsReached(t *testing.T) {
	c := newCluster(t)
	table := c.tables["b"]
	if table.CountsGrowth() {
		t.Error("growth is counted without a quota")
	}

	c.setUsage("a", 1, 0)
	table.CountGrowth(100)
	if len(table.GrowthSignal()) > 0 {
		t.Error("a small growth is signalled")
	}

	c.setUsage("a", 1, 900)
	if len(table.GrowthSignal()) == 0 {
		t.Error("the same growth is not signalled once the quota is near")
	}
}
