package diagnosis

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"

	"warren/management/api"
)

// queuesOf puts the queue "a" in group 1, and seven queues of the vhost "shop" in group 2.
func queuesOf(group uint64) iter.Seq[Name] {
	names := []Name{{"/", "a"}}
	if group == 2 {
		names = nil
		for i := 7; i > 0; i-- {
			names = append(names, Name{"shop", fmt.Sprint("q", i)})
		}
	}
	return slices.Values(names)
}

func TestRedundancyFindings(t *testing.T) {
	const inGroup1, inBoth = " This concerns 1 queue: a", " This concerns 8 queues: a, q1 (shop), q2 (shop), q3 (shop), q4 (shop), …"
	const status = " $ warren ctl status"
	for _, c := range []struct {
		name   string
		nodes  int
		change func(*State)
		want   []string
	}{
		{"a lagging replica", 3, func(s *State) { s.Nodes[2].Stats.Groups[1].LastIndex = 10 }, []string{
			"warning: node3 has 1 replica that has not caught up." + inGroup1, "warning replica_lagging: = $ warren ctl status -n node3"}},
		{"a node that has not opened its replicas", 3, func(s *State) { s.Nodes[2].Stats.Groups = nil }, []string{
			"warning: node3 has 3 replicas that have not caught up." + inBoth, "warning replica_lagging: = $ warren ctl status -n node3"}},
		{"a replica that is rebuilt", 3, func(s *State) { s.Nodes[2].Stats.Groups[1].Rebuilding = true }, []string{
			"warning: node3 is rebuilding 1 replica from the other nodes." + inGroup1, "warning replica_rebuilding: = $ warren ctl status -n node3"}},
		{"a change to five replicas", 5, func(s *State) { s.Replicas = 5; s.placeGroup(2, s.Groups[0].Replicas...) }, []string{
			"warning: 1 Raft group has fewer than 5 voting replicas." + inGroup1, "warning too_few_voters: =" + status}},
		{"metadata with one voter", 3, func(s *State) { s.placeGroup(0, "id1") }, []string{
			"warning: 1 Raft group has fewer than 3 voting replicas.", "warning too_few_voters: =" + status}},
		{"a change that has just begun", 4, func(s *State) { s.Nodes[0].Progress.Replicas[1].ChangingMs = 5000 }, []string{"ok: All is well: 4 nodes, 7 queues."}},
		{"a stuck change", 4, func(s *State) { s.Nodes[0].Progress.Replicas[1].ChangingMs = 70_000 }, []string{
			"warning: A change of the replicas of 1 Raft group has been pending for 70 s." + inGroup1, "warning replica_change_stalled: =" + status}},
		{"a group that commits nothing", 3, func(s *State) { s.Nodes[0].Progress.Replicas[1].UncommittedMs = 12_000 }, []string{
			"critical: 1 Raft group has a leader but has committed nothing for 12 s." + inGroup1, "critical group_stalled: =" + status}},
		{"a saturated group", 3, func(s *State) { s.Nodes[0].Progress.Replicas[1].Saturated = true }, []string{
			"ok: All is well: 3 nodes, 7 queues.",
			"notice group_saturated: 1 Raft group is near the limit of one CPU core, while other cores are idle." + inGroup1 + status}},
		{"two nodes", 2, func(*State) {}, []string{"warning: The cluster has only 2 nodes for 3 replicas.", "warning too_few_nodes: ="}},
		{"four nodes for five replicas", 4, func(s *State) { s.Replicas = 5 }, []string{
			"warning: The cluster has only 4 nodes for 5 replicas.", "warning too_few_nodes: ="}},
		{"zones of three, one and one", 5, func(s *State) { s.Replicas = 5; s.setZones("abcaa"); s.placeGroup(0, "id1", "id2", "id3") }, []string{
			"warning: The zones allow only 3 of 5 replicas, because no zone may hold a majority." + inBoth, "warning too_few_nodes: ="}},
		{"three zones", 6, func(s *State) { s.setZones("abcabc") }, []string{"ok: All is well: 6 nodes, 7 queues."}},
		{"one node in a zone", 1, func(s *State) { s.setZones("a") }, []string{"ok: All is well: 1 node, 7 queues."}},
		{"one zone", 3, func(s *State) { s.setZones("aaa") }, []string{
			"ok: All is well: 3 nodes, 7 queues.", "notice too_few_zones: All nodes are in the zone a. Its loss would stop the cluster."}},
		{"two zones", 3, func(s *State) { s.setZones("aab") }, []string{
			"warning: The nodes are in only two zones: a, b. One of them always holds half or more of the replicas of a group.", "warning too_few_zones: =",
			"warning zone_critical: The loss of the zone a would stop queues or the whole cluster: the metadata depends on one zone." + inBoth}},
		{"a node without a zone", 3, func(s *State) { s.setZones("ab ") }, []string{
			"warning: 1 node has no zone, although others have one: node3.", "warning zone_missing: ="}},
		{"a majority in one of three zones", 6, func(s *State) { s.setZones("abcabc"); s.placeGroup(1, "id1", "id2", "id4") }, []string{
			"warning: The loss of the zone a would stop queues: 1 Raft group depends on one zone." + inGroup1, "warning zone_critical: ="}},
		{"a user who may not see nodes", 3, func(s *State) { s.Monitor, s.Nodes = false, s.Nodes[:2] }, []string{
			"warning: A part of the cluster does not respond, or makes no progress.", "warning degraded: ="}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := healthyState(c.nodes)
			s.QueuesOf = queuesOf
			c.change(s)
			wantDiagnosis(t, s, c.want...)
		})
	}
}

func TestZoneAdviceSaysWhatToAdd(t *testing.T) {
	s := healthyState(5)
	s.Replicas = 5
	s.setZones("abcaa")
	if got, want := Diagnose(s).Findings[0].Advice, "Add 1 node in a new zone, or in one that has a single node: b, c."; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSizeRequests(t *testing.T) {
	for _, c := range []struct {
		nodes, replicas int
		requested       int64
		want            string // the level, the command and a part of the advice
	}{
		{3, 3, 3, ""},
		{5, 5, 5, ""},
		{5, 3, 5, "warning|warren ctl set_replicas 5|This command raises it"},
		{5, 3, 4, "warning|warren ctl set_replicas 5|This command raises it"},
		{3, 3, 5, "warning|warren ctl set_replicas 5|Add 2 nodes"},
		{1, 3, 3, "notice||Add 2 nodes"},
		{7, 5, 7, "notice||Five replicas are the maximum"},
	} {
		s := healthyState(c.nodes)
		if s.Replicas = c.replicas; c.replicas == 5 {
			s.useFiveReplicas()
		}
		s.SizeRequests = []SizeRequest{{Name{"/", "b"}, 1, c.requested}, {Name{"/", "a"}, 2, c.requested}}
		findings := Diagnose(s).Findings
		if c.want == "" {
			if len(findings) > 0 {
				t.Errorf("%+v: got %+v", c, findings)
			}
			continue
		}
		want := strings.Split(c.want, "|")
		if len(findings) != 1 || string(findings[0].Level) != want[0] || findings[0].Command != want[1] || !strings.Contains(findings[0].Advice, want[2]) ||
			!strings.HasSuffix(findings[0].Text, "2 queues: a, b") {
			t.Errorf("%+v: got %+v", c, findings)
		}
	}
}

func TestStallFindings(t *testing.T) {
	const listWaiting = " $ warren ctl list_waiting_messages -p shop"
	for kind, want := range map[api.StallKind]string{
		api.StallHeld:        "stuck_consumers: 1 consumer of q holds 3 messages and has acknowledged none for 16 min. $ warren ctl list_consumers -p shop",
		api.StallDeadLetters: "handover_stalled: 3 dead letters of q have waited up to 16 min for a destination." + listWaiting,
		api.StallDelayed:     "handover_stalled: 3 due messages of the delayed exchange q have waited up to 16 min for a destination." + listWaiting,
		api.StallCommitted:   "handover_stalled: 3 messages from transactions of q have waited up to 16 min for a destination." + listWaiting,
		api.StallMQTT:        "handover_stalled: MQTT wills or QoS 2 messages have waited up to 16 min for a destination." + listWaiting,
		api.StallMoved:       "handover_stalled: A move of 3 messages from q has waited 16 min for its destination." + listWaiting,
		api.StallRelocation:  "relocation_stalled: Queue q has been moving to another group for 16 min. $ warren ctl status",
	} {
		s := healthyState(3)
		for _, ms := range []int64{900_000, 960_000, 901_000} { // from several nodes
			s.Stalls = append(s.Stalls, api.Stall{Kind: kind, VHost: "shop", Name: "q", Messages: 3, Consumers: 1, ForMs: ms})
		}
		wantDiagnosis(t, s, "warning: The cluster is healthy. 1 thing needs attention.", "warning "+want)
	}
}

func TestWaitingDeadLettersAreNotBlamedOnConsumers(t *testing.T) {
	s := healthyState(3)
	s.Stalls = []api.Stall{{Kind: api.StallDeadLetters, VHost: "/", Name: "q", Messages: 5, ForMs: 40_000}}
	s.Queues = []Queue{{Name: Name{"/", "q"}, Consumers: 1, Ready: 5, Steps: minuteOfSteps(Step{Ready: 5})}}
	if findings := Diagnose(s).Findings; len(findings) != 1 || findings[0].Kind != HandoverStalled {
		t.Errorf("got %+v, want only the waiting dead letters", findings)
	}
}
