package statistics

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/internal/wallclock"
	"warren/management/api"
	"warren/management/managementtest"
	"warren/mq"
)

// The tests request the samples of the ticks 104 down to 100.
const firstTick, lastTick = 100, 104

func fiveSampleRanges() *api.Ranges {
	want := api.Range{Age: (lastTick - firstTick) * tickSeconds, Step: tickSeconds}
	return &api.Ranges{Until: lastTick * tickSeconds, Lengths: want, Rates: want, Idle: true}
}

// threeNodes has metadata with the nodes a, b and c, a queue of "/" in group 1, and a queue of "billing" in
// group 2.
func threeNodes() *managementtest.Node {
	n := &managementtest.Node{State: meta.New()}
	all := []mq.NodeID{"a", "b", "c"}
	n.Apply(meta.ClusterInit{ClusterID: "c1", Groups: [][]mq.NodeID{all, all}, DefaultUser: "guest", DefaultVHost: "/"})
	for _, id := range all {
		n.Apply(meta.NodePut{ID: id, Name: string(id)})
	}
	n.Apply(meta.VHostPut{Name: "billing"})
	n.Apply(meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1})
	n.Apply(meta.QueueDeclare{VHost: "billing", Name: "q", Durable: true, Group: 2})
	return n
}

func threeNodeView() (v *meta.View, inGroup2 api.ObjectRef) {
	n := threeNodes()
	return n.View(), api.ObjectRef{Kind: api.ObjectQueue, ID: uint64(n.View().Queue("billing", "q").ID)}
}

// stateAt returns a clusterState. up has one letter for each reachable node.
func stateAt(from int64, up string, led ...mq.GroupID) clusterState {
	return clusterState{From: from, Up: strings.Split(up, ""), Majority: len(up) > 1, Groups: []mq.GroupID{1, 2}, Led: led}
}

// sampleFrom returns a node's response with the given trends and cluster states, the last of which is
// current.
func sampleFrom(node string, t api.Trends, states ...clusterState) nodeSample {
	return nodeSample{node: node, Trends: []api.Trends{t}, Coverage: &coverage{Now: states[len(states)-1], Past: states, Last: lastTick, Started: states[0].From - 1}}
}

func readyTrend(now int64, past ...int64) api.Trends {
	return api.Trends{"messages_ready": {Now: now, Past: past}}
}

func publishTrend(now int64, increases ...int64) api.Trends {
	return api.Trends{"publish": {Now: now, Past: increases}}
}

func asLeader(t api.Trends) api.Trends {
	t["consumers"] = api.Trend{}
	return t
}

// formatTrend formats the current value and the samples, printing the reason in place of an unknown value.
func formatTrend(t api.Trend) string {
	format := func(value int64, gap api.Gap) string {
		if gap != 0 {
			return gap.String()
		}
		return fmt.Sprint(value)
	}
	all := []string{format(t.Now, t.Doubt.Now) + ":"}
	for i, value := range t.Past {
		all = append(all, format(value, t.Doubt.At(i)))
	}
	return strings.Join(all, " ")
}

func TestMergeMarksIncompleteSums(t *testing.T) {
	v, queue := threeNodeView()
	cluster, root := api.ObjectRef{Kind: api.ObjectCluster}, api.ObjectRef{Kind: api.ObjectVHost, VHost: "/"}
	lateSample := sampleFrom("b", readyTrend(3, 3, 3, 3, 3, 3), stateAt(0, "ab", 2))
	lateSample.Coverage.Last--
	for _, tt := range []struct {
		name    string
		ref     api.ObjectRef
		metric  string
		samples []nodeSample
		want    string
	}{
		{"a leader is lost", cluster, "messages_ready", []nodeSample{
			sampleFrom("a", readyTrend(7, 7, 7, 4, 4, 4), stateAt(0, "abc", 1), stateAt(102, "ab", 1), stateAt(103, "ab", 1, 2)),
			sampleFrom("b", readyTrend(0, 0, 0, 0, 0, 0), stateAt(0, "abc"), stateAt(102, "ab")),
		}, "7: 7 7 no_leader node_down node_down"},
		{"a paused leader resumes", cluster, "messages_ready", []nodeSample{
			sampleFrom("a", readyTrend(7, 7, 7, 7, 4, 4), stateAt(0, "abc", 1), stateAt(102, "ab", 1, 2), stateAt(104, "abc", 1, 2)),
			sampleFrom("b", readyTrend(0, 0, 0, 0, 0, 0), stateAt(0, "abc"), stateAt(102, "ab"), stateAt(104, "abc")),
			sampleFrom("c", readyTrend(0, 0, 3, 3, 3, 3), stateAt(0, "abc", 2), clusterState{From: 102}, stateAt(104, "abc")),
		}, "7: 7 7 7 7 7"},
		{"two nodes are lost", cluster, "messages_ready", []nodeSample{
			sampleFrom("a", readyTrend(0, 0, 0, 4, 4, 4), stateAt(0, "abc", 1), stateAt(103, "a")),
		}, "no_majority: no_majority no_majority node_down node_down node_down"},
		{"a node restarts", cluster, "publish", []nodeSample{
			sampleFrom("a", publishTrend(90, 5, 5, 5, 5), stateAt(0, "ab", 1, 2)),
			sampleFrom("b", publishTrend(2, 1), stateAt(103, "ab")),
		}, "92: 6 node_down node_down node_down"},
		{"a node joins", cluster, "publish", []nodeSample{
			sampleFrom("a", publishTrend(90, 5, 5, 5, 5), stateAt(0, "ab", 1, 2), stateAt(103, "abc", 1, 2)),
			sampleFrom("b", publishTrend(0, 0, 0, 0, 0), stateAt(0, "ab"), stateAt(103, "abc")), sampleFrom("c", publishTrend(2, 1), stateAt(103, "abc")),
		}, "92: 6 not_sampled 5 5"},
		{"a connected node does not respond", cluster, "publish", []nodeSample{
			sampleFrom("a", publishTrend(9), stateAt(104, "abc", 1, 2)), sampleFrom("b", publishTrend(9), stateAt(104, "abc")),
		}, "node_down: node_down not_sampled not_sampled not_sampled"},
		{"a node is late with its sample", cluster, "messages_ready", []nodeSample{
			sampleFrom("a", readyTrend(4, 4, 4, 4, 4, 4), stateAt(0, "ab", 1)), lateSample,
		}, "7: not_sampled 7 7 7 7"},
		{"two nodes count a group", cluster, "messages_ready", []nodeSample{
			sampleFrom("a", readyTrend(7, 7, 7, 7, 4, 4), stateAt(0, "ab", 1), stateAt(102, "ab", 1, 2)),
			sampleFrom("b", readyTrend(0, 0, 0, 3, 3, 3), stateAt(0, "ab", 2), stateAt(103, "ab")),
		}, "7: 7 7 no_leader 7 7"},
		{"only another vhost's group has no leader", root, "messages_ready", []nodeSample{
			sampleFrom("a", readyTrend(4, 4), stateAt(104, "ab", 1)), sampleFrom("b", readyTrend(0, 0), stateAt(104, "ab")),
		}, "4: no_leader not_sampled not_sampled not_sampled not_sampled"},
		{"a queue's leader moves", queue, "messages_ready", []nodeSample{
			sampleFrom("a", asLeader(readyTrend(9, 9, 8, 7)), stateAt(0, "ab", 1), stateAt(103, "ab", 1, 2)),
			sampleFrom("b", readyTrend(0, 0, 0, 7, 6), stateAt(0, "ab", 2), stateAt(103, "ab")),
		}, "9: 9 8 7 6 leader_changed"},
		{"a queue's rate spans two leaders", queue, "publish", []nodeSample{
			sampleFrom("a", asLeader(publishTrend(6, 5, 1)), stateAt(0, "ab", 1), stateAt(103, "ab", 1, 2)),
			sampleFrom("b", publishTrend(50, 0, 2, 5, 5), stateAt(0, "ab", 2), stateAt(103, "ab")),
		}, "56: 5 leader_changed 5 5"},
		{"only a former leader responds", queue, "messages_ready", []nodeSample{
			sampleFrom("a", readyTrend(0, 0, 0, 7, 6, 5), stateAt(0, "abc", 2), stateAt(103, "a")),
		}, "no_majority: no_majority no_majority 7 6 5"},
	} {
		if got := formatTrend(newCoverageCheck(v, tt.samples, fiveSampleRanges()).merge(0, tt.ref)[tt.metric]); got != tt.want {
			t.Errorf("%s:\n got %s\nwant %s", tt.name, got, tt.want)
		}
	}
}

func TestMergeCountsLeaderlessQueues(t *testing.T) {
	v, _ := threeNodeView()
	samples := []nodeSample{sampleFrom("a", readyTrend(4), stateAt(0, "ab", 1)), sampleFrom("b", readyTrend(0), stateAt(0, "ab"))}
	got := newCoverageCheck(v, samples, &api.Ranges{}).merge(0, api.ObjectRef{Kind: api.ObjectCluster})["messages_ready"]
	if got.Now != 4 || got.Doubt.Now != api.NoLeader || got.Doubt.Queues != 1 {
		t.Errorf("got %+v, want 4 known messages and 1 unknown queue", got)
	}
}

func TestLengthRateIsGapAfterFailover(t *testing.T) {
	v, _ := threeNodeView()
	for since, want := range map[int64]api.Gap{lastTick: api.LeaderChanged, lastTick - 1: 0} {
		samples := []nodeSample{sampleFrom("a", readyTrend(7), stateAt(0, "ab", 1), stateAt(since, "ab", 1, 2)), sampleFrom("b", readyTrend(0), stateAt(0, "ab"))}
		if got := newCoverageCheck(v, samples, &api.Ranges{}).merge(0, api.ObjectRef{Kind: api.ObjectCluster})["messages_ready"].Doubt.Rate; got != want {
			t.Errorf("leader since tick %d: the rate's gap is %q, want %q", since, got, want)
		}
	}
}

// runSampler runs a Sampler from tick 0 to endTick. readyAt returns the ready count of the vhost "/".
func runSampler(endTick int64, readyAt func(tick int64) int64) *Sampler {
	s := New(Sources{Clock: wallclock.Local()})
	s.reset(0)
	for tick := range endTick + 1 {
		previous, rows := s.tick, map[string][]int64{}
		s.beginTick(tick, []int64{0})
		if n := readyAt(tick); n > 0 {
			rows["/"] = append([]int64{n}, make([]int64, len(vhostNames)-1)...)
		}
		s.recordVHosts(rows)
		s.recordCoarse(previous)
		if tick%pruneTicks == 0 {
			s.objects.prune(tick)
		}
	}
	return s
}

func vhostSamples(s *Sampler, want api.Range) []int64 {
	find := s.finderFor(key{Kind: byte(api.ObjectVHost), VHost: "/"}, 0, s.latestVHostRow("/"), true)
	return s.buildTrends(find, vhostNames, s.latestVHostRow("/"), &api.Ranges{Until: s.tick * tickSeconds, Lengths: want})["messages_ready"].Past
}

func TestVHostSampledAsEmptyAfterQueuesMove(t *testing.T) {
	s := runSampler(3, func(tick int64) int64 { return []int64{0, 7, 7, 0}[tick] })
	if got := vhostSamples(s, api.Range{Age: 60, Step: 5}); !slices.Equal(got, []int64{0, 7, 7, 0}) {
		t.Errorf("samples = %v, want [0 7 7 0]", got)
	}
}

func TestVHostSamplesCoverOneDay(t *testing.T) {
	const last = 91_850 / tickSeconds // 50 s after a full half hour
	for name, readyAt := range map[string]func(int64) int64{
		"growing":          func(tick int64) int64 { return tick },
		"changed just now": func(tick int64) int64 { return 5 + tick/(last-1) },
		"changed rarely":   func(tick int64) int64 { return tick / 1000 },
	} {
		s := runSampler(last, readyAt)
		for _, r := range []api.Range{{Age: 600, Step: 5}, {Age: 3600, Step: 60}, {Age: 28800, Step: 600}, {Age: 86400, Step: 1800}} {
			var want []int64
			for i, step := int64(0), r.Step/tickSeconds; i <= r.Age/r.Step; i++ {
				want = append(want, readyAt((last/step-i)*step))
			}
			if got := vhostSamples(s, r); !slices.Equal(got, want) {
				t.Errorf("%s, %d s:\n got %v\nwant %v", name, r.Age, got, want)
			}
		}
	}
}

func TestRecreatedVHostHasNoOldSamples(t *testing.T) {
	n, s := &managementtest.Node{}, runSampler(1000, func(tick int64) int64 { return 1000 - tick })
	n.Bootstrap()
	hasHistory := func() bool {
		s.dropDeletedVHosts(n.View())
		return slices.Max(vhostSamples(s, api.Range{Age: 3600, Step: 60})) > 0
	}
	hasHistory()
	n.Apply(meta.VHostPut{Name: "/", Description: "changed"})
	if !hasHistory() {
		t.Error("a changed vhost has lost its samples")
	}
	n.Apply(meta.VHostDelete{Name: "/"})
	n.Apply(meta.VHostPut{Name: "/"})
	if hasHistory() {
		t.Error("the new vhost has the samples of the deleted one")
	}
}

func TestQueueSamplesCoverOneDay(t *testing.T) {
	const last, step = 88_200 / tickSeconds, 1800 / tickSeconds
	s, row := New(Sources{Clock: wallclock.Local()}), make([]int64, len(queueNames))
	s.reset(0)
	for tick := range int64(last + 1) {
		s.beginTick(tick, []int64{0})
		row[0] = tick
		s.addQueueRow(1, nil, row)
		s.recordCoarse(tick - 1)
		s.objects.prune(tick)
	}
	day := &api.Ranges{Until: last * tickSeconds, Lengths: api.Range{Age: 86_400, Step: 1800}}
	got := s.buildTrends(s.finderFor(queueKey(1), 0, row, true), queueNames, row, day)["messages_ready"].Past
	if len(got) != 49 || got[0] != last || got[48] != step {
		t.Errorf("samples = %v, want 49 from %d down to %d", got, last, step)
	}
}
