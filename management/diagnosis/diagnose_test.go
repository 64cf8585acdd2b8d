package diagnosis

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/management/api"
	"warren/mq"
	"warren/mq/mqtt"
)

// healthyState returns a cluster that has run for an hour. Its queue groups are on the first three nodes.
func healthyState(nodes int) *State {
	s := &State{Now: time.Unix(1e9, 0), Monitor: true, QueueCount: 7}
	var ids []string
	for i := 1; i <= nodes; i++ {
		id := fmt.Sprint("id", i)
		ids = append(ids, id)
		s.Members = append(s.Members, api.Member{ID: id, Name: fmt.Sprint("node", i), Alive: true})
		s.Nodes = append(s.Nodes, api.NodeInfo{Stats: api.Stats{NodeID: id}, UptimeMs: 3600e3})
	}
	s.placeGroup(0, ids[:min(5, nodes)]...)
	s.placeGroup(1, ids[:min(3, nodes)]...)
	s.placeGroup(2, ids[:min(3, nodes)]...)
	return s
}

// placeGroup adds or replaces a group. Its replicas are healthy voters on the given nodes.
func (s *State) placeGroup(id uint64, nodes ...string) {
	if int(id) == len(s.Groups) {
		s.Groups = append(s.Groups, api.Group{})
	}
	s.Groups[id] = api.Group{ID: id, Leader: nodes[0], Replicas: nodes}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		n.Stats.Groups = slices.DeleteFunc(n.Stats.Groups, func(r api.GroupStats) bool { return r.Group == id })
		n.Progress.Replicas = slices.DeleteFunc(n.Progress.Replicas, func(r api.ReplicaProgress) bool { return r.Group == id })
		if slices.Contains(nodes, n.Stats.NodeID) {
			n.Stats.Groups = append(n.Stats.Groups, api.GroupStats{Group: id, LastIndex: 9000, CommitIndex: 9000, AppliedIndex: 9000})
			n.Progress.Replicas = append(n.Progress.Replicas, api.ReplicaProgress{Group: id, Voters: nodes, EarlierCommit: 8000})
		}
	}
}

func (s *State) stopNode(node int, seconds int64) {
	m := &s.Members[node-1]
	m.Alive, m.Silent = false, seconds*1000
	s.Nodes = slices.DeleteFunc(s.Nodes, func(n api.NodeInfo) bool { return n.Stats.NodeID == m.ID })
}

func (s *State) setCertificates(c ...api.Certificate) {
	s.Nodes[0].Listeners = []api.Listener{{Certificates: c}}
}

// wantDiagnosis compares the headline, then each finding with its command.
func wantDiagnosis(t *testing.T, s *State, want ...string) {
	t.Helper()
	r := Diagnose(s)
	got := []string{fmt.Sprint(r.Level, ": ", r.Headline.Text)}
	for _, f := range r.Findings {
		text := f.Text
		if text == r.Headline.Text {
			text = "="
		}
		got = append(got, strings.TrimSuffix(fmt.Sprint(f.Level, " ", f.Kind, ": ", text, " $ ", f.Command), " $ "))
		if f.Advice == "" || slotPattern.MatchString(f.Text+f.Advice) {
			t.Errorf("%s has no advice, or a slot without a value: %q, %q", f.Kind, f.Text, f.Advice)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestClusterFindings(t *testing.T) {
	const allOK, noToleranceSuffix = "ok: All is well: 3 nodes, 7 queues.", " The cluster works, but the loss of another node can stop it."
	const day = 24 * time.Hour
	for _, c := range []struct {
		name   string
		nodes  int
		change func(*State)
		want   []string
	}{
		{"healthy", 3, func(*State) {}, []string{allOK}},
		{"one node", 1, func(s *State) { s.QueueCount = 1 }, []string{"ok: All is well: 1 node, 1 queue."}},
		{"one of three nodes down", 3, func(s *State) { s.stopNode(3, 36) }, []string{
			"warning: node3 has been unreachable for 36 s." + noToleranceSuffix, "warning node_down: = $ warren ctl await_online_nodes 3"}},
		{"node without queue groups down", 5, func(s *State) { s.stopNode(5, 600) }, []string{
			"warning: node5 has been unreachable for 10 min. The cluster works, and tolerates the loss of 1 more node.",
			"warning node_down: = $ warren ctl await_online_nodes 5"}},
		{"two of three nodes down", 3, func(s *State) { s.stopNode(3, 36); s.stopNode(2, 3) }, []string{
			"critical: No majority: only 1 of 3 nodes is reachable. All durable queues are unavailable. Their messages are safe on disk.",
			"critical majority_lost: = $ warren ctl await_online_nodes 2",
			"critical node_down: node2 has been unreachable for 3 s.", "critical node_down: node3 has been unreachable for 36 s."}},
		{"only queue groups without a majority", 5, func(s *State) {
			s.stopNode(2, 20)
			s.stopNode(3, 20)
			s.placeGroup(2, "id1", "id4", "id5")
		}, []string{
			"critical: 1 of 2 queue groups has no majority. The queues in it are unavailable. Their messages are safe on disk.",
			"critical majority_lost: = $ warren ctl await_online_nodes 4",
			"critical node_down: node2 has been unreachable for 20 s.", "critical node_down: node3 has been unreachable for 20 s."}},
		{"only the metadata without a majority", 5, func(s *State) { s.stopNode(3, 20); s.stopNode(4, 20); s.stopNode(5, 20); s.Monitor = false }, []string{
			"critical: No majority: only 2 of 5 nodes are reachable. Publishing and logins have stopped. Messages in durable queues are safe on disk.",
			"critical majority_lost: = $ warren ctl await_online_nodes 3"}},
		{"a replaced node", 4, func(s *State) { s.stopNode(3, 60); s.Members[3].Name = "node3" }, []string{
			"warning: node3 has been unreachable for 60 s." + noToleranceSuffix, "warning node_down: = $ warren ctl forget_cluster_node node3"}},
		{"no leader", 3, func(s *State) { s.Groups[1].Leader = "" }, []string{
			"critical: 1 Raft group has a majority but no leader.", "critical no_leader: = $ warren ctl status"}},
		{"stalled disks", 3, func(s *State) { s.Groups[1].Leader, s.Nodes[1].DiskStallMs, s.Nodes[2].DiskStallMs = "", 8000, 7000 }, []string{
			"critical: The disk of node2 is stalled: a write has been waiting for 8 s.", "critical slow_disk: =",
			"critical slow_disk: The disk of node3 is stalled: a write has been waiting for 7 s.",
			"critical no_leader: 1 Raft group has a majority but no leader. $ warren ctl status"}},
		{"elections after a start", 3, func(s *State) { s.Groups[1].Leader, s.Groups[2].Leader, s.Nodes[2].UptimeMs = "", "", 2000 }, []string{
			allOK, "notice no_leader: 2 Raft groups are electing a leader."}},
		{"a new cluster that opens its replicas", 3, func(s *State) {
			s.Nodes[2].Stats.Groups = s.Nodes[2].Stats.Groups[:2]
			for i := range s.Nodes {
				s.Nodes[i].UptimeMs = 2000
			}
		}, []string{allOK, "notice replica_lagging: node3 has 1 replica that has not caught up. $ warren ctl status -n node3"}},
		{"a planned restart", 3, func(s *State) { s.stopNode(3, 36); s.Stopped = []string{"node3"} }, []string{
			"ok: Nothing needs attention, but only 2 of 3 nodes are running.",
			"notice node_down: node3 has been unreachable for 36 s." + noToleranceSuffix + " $ warren ctl await_online_nodes 3"}},
		{"a planned restart, for a user who sees no nodes", 3, func(s *State) { s.stopNode(3, 36); s.Stopped, s.Monitor = []string{"node3"}, false }, []string{
			"ok: All is well: 7 queues."}},
		{"a planned restart beside a crash", 3, func(s *State) { s.stopNode(3, 36); s.stopNode(2, 3); s.Stopped = []string{"node3"} }, []string{
			"critical: No majority: only 1 of 3 nodes is reachable. All durable queues are unavailable. Their messages are safe on disk.",
			"critical majority_lost: = $ warren ctl await_online_nodes 2",
			"critical node_down: node2 has been unreachable for 3 s.", "critical node_down: node3 has been unreachable for 36 s."}},
		{"a crash after a start", 3, func(s *State) { s.stopNode(3, 36); s.Started = []string{"node3"} }, []string{
			"warning: node3 has been unreachable for 36 s." + noToleranceSuffix, "warning node_down: = $ warren ctl await_online_nodes 3"}},
		{"maintenance", 3, func(s *State) { s.Members[0].Resting = true }, []string{
			allOK, "notice maintenance: node1 is in maintenance mode and accepts no clients. $ warren ctl revive -n node1"}},
		{"maintenance of the only node", 1, func(s *State) { s.Members[0].Resting = true }, []string{
			"warning: node1 is in maintenance mode and accepts no clients.", "warning maintenance: = $ warren ctl revive -n node1"}},
		{"maintenance of the only node, for a user who sees no nodes", 1, func(s *State) { s.Members[0].Resting, s.Monitor = true, false }, []string{
			"warning: No node accepts clients.", "warning degraded: ="}},
		{"a planned restart of the last node that served", 3, func(s *State) {
			s.stopNode(3, 36)
			s.Stopped, s.Members[0].Resting, s.Members[1].Resting = []string{"node3"}, true, true
		}, []string{
			"warning: node3 has been unreachable for 36 s." + noToleranceSuffix, "warning node_down: = $ warren ctl await_online_nodes 3",
			"warning maintenance: node1 is in maintenance mode and accepts no clients. $ warren ctl revive -n node1",
			"warning maintenance: node2 is in maintenance mode and accepts no clients. $ warren ctl revive -n node2"}},
		{"a leader that is not announced yet", 3, func(s *State) {
			s.Groups[1].Leader, s.Nodes[1].Stats.Groups[1].Leader = "", true
		}, []string{allOK}},
		{"alarms come before warnings", 3, func(s *State) {
			s.Members[0].Resting = true
			s.Episodes = map[Topic][]Episode{{Maintenance, Name{Name: "node1"}}: {{Duration: patience}}}
			s.Nodes[1].MemoryAlarm, s.Nodes[1].Memory, s.Nodes[1].MemoryLimit = true, 3<<29, 1<<30
			s.Nodes[2].DiskAlarm, s.Nodes[2].DiskFree, s.Nodes[2].DiskLimit = true, 1<<20, 50<<20
		}, []string{
			"critical: node2 has a memory alarm: it uses 1.5 GiB of 1 GiB. Publishers are blocked.", "critical memory_alarm: = $ warren ctl status --memory -n node2",
			"critical disk_alarm: node3 has a disk alarm: 1 MiB are free, and the limit is 50 MiB. Publishers are blocked. $ warren ctl status -n node3",
			"warning maintenance: node1 is in maintenance mode and accepts no clients. $ warren ctl revive -n node1"}},
		{"a lack of inodes is named", 3, func(s *State) {
			s.Members[2].Alarm = mq.InodeAlarmText(0, 128)
			s.Nodes[2].DiskAlarm, s.Nodes[2].DiskFree, s.Nodes[2].DiskLimit = true, 1<<30, 50<<20
		}, []string{
			"critical: node3 has a disk alarm, because too few inodes are free. Publishers are blocked.", "critical disk_alarm: = $ warren ctl status -n node3"}},
		{"non-monitoring users see only alarms and a summary", 3, func(s *State) { s.Monitor, s.Nodes[0].DiskAlarm = false, true; s.stopNode(3, 30) }, []string{
			"critical: node1 has a disk alarm. Publishers are blocked.", "critical disk_alarm: = $ warren ctl status -n node1", "warning degraded: The cluster has reduced redundancy."}},
		{"an unresponsive node", 3, func(s *State) { s.Nodes = s.Nodes[:2] }, []string{
			"warning: node3 is connected but did not respond in time. Findings about its queues may be missing.", "warning node_unresponsive: = $ warren ctl status -n node3"}},
		{"stalled outboxes", 3, func(s *State) {
			s.Nodes[0].Stats.Outboxes = []api.OutboxStats{{Group: 1, Bytes: 1 << 20, Oldest: 45 * time.Second}, {Group: 2, Bytes: 1 << 20, Oldest: time.Second}}
		}, []string{"critical: node1 has waited 45 s for 1 group to store 1 MiB of messages and acknowledgements.", "critical outbox_stalled: = $ warren ctl status"}},
		{"damaged replica and unprotected cluster port", 3, func(s *State) {
			s.Nodes[0].Stats.Groups[1].Damaged, s.Nodes[0].Warnings = true, []string{"no secret"}
		}, []string{"warning: node1 has 1 damaged replica.", "warning replica_damaged: = $ warren ctl status -n node1", "warning cluster_port: The cluster port of node1 is not fully protected. $ warren ctl listeners -n node1"}},
		{"a saved copy", 3, func(s *State) { s.Nodes[0].SavedCopies = 1 }, []string{
			"warning: node1 has saved data that the cluster lost when it continued from older disks.", "warning replica_saved: = $ warren ctl status -n node1"}},
		{"stalled memory budget account", 3, func(s *State) {
			s.Nodes[0].Budget = []api.BudgetAccount{
				{Holder: "links", Used: 9 << 20, Limit: 8 << 20, StalledMs: 45_000}, {Holder: "outboxes", Used: 8 << 20, Limit: 8 << 20, StalledMs: 2000},
			}
		}, []string{
			"warning: On node1, the memory for links has been full for 45 s without progress: 9 MiB of 8 MiB.", "warning budget_stalled: = $ warren ctl status -n node1"}},
		{"a certificate that expires soon", 3, func(s *State) {
			s.setCertificates(api.Certificate{File: "a.pem", Ends: s.Now.Add(9 * day)}, api.Certificate{File: "b.pem", Ends: s.Now.Add(3 * day)})
		}, []string{"warning: The TLS certificate b.pem on node1 expires in 3 days.", "warning certificate: = $ warren ctl reload_tls -n node1"}},
		{"an expired certificate", 3, func(s *State) { s.setCertificates(api.Certificate{File: "a.pem", Ends: s.Now.Add(-day)}) }, []string{
			"critical: The TLS certificate a.pem on node1 has expired.", "critical certificate: = $ warren ctl reload_tls -n node1"}},
		{"a valid certificate, and an expired authority", 3, func(s *State) {
			s.setCertificates(api.Certificate{Ends: s.Now.Add(15 * day)}, api.Certificate{Authority: true, Ends: s.Now.Add(-day)})
		}, []string{allOK}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := healthyState(c.nodes)
			c.change(s)
			wantDiagnosis(t, s, c.want...)
		})
	}
}

func TestForgetNodeAdvisedOnlyWithMajority(t *testing.T) {
	advisesForget := func(s *State) bool {
		return slices.ContainsFunc(Diagnose(s).Findings, func(f Finding) bool { return strings.Contains(f.Advice+f.Command, "forget_cluster_node") })
	}
	s := healthyState(3)
	s.stopNode(3, 30)
	if !advisesForget(s) {
		t.Error("with a majority, the advice lacks forget_cluster_node")
	}
	s.stopNode(2, 3)
	if advisesForget(s) {
		t.Error("without a majority, the advice has forget_cluster_node")
	}
}

// minuteOfSteps returns one minute of steps that all equal s.
func minuteOfSteps(s Step) []Step {
	s.Seconds = api.TickSeconds
	return slices.Repeat([]Step{s}, windowSeconds/api.TickSeconds)
}

func TestQueueFindings(t *testing.T) {
	const allOK, oneWarning = "ok: All is well: 3 nodes, 7 queues.", "warning: The cluster is healthy. 1 thing needs attention."
	const listConsumersSuffix = " $ warren ctl list_consumers -p shop"
	const oldMs = 20 * 60_000
	noConsumer := func(age string, ready int) string {
		return fmt.Sprintf(" no_consumer: Queue q has no consumer, and its oldest message has waited %s. Ready: %d. $ warren ctl list_messages -p shop q", age, ready)
	}
	for _, c := range []struct {
		name string
		q    Queue
		want []string
	}{
		{"consumers keep up", Queue{Consumers: 1, Ready: 3, Unacked: 10, Steps: minuteOfSteps(Step{Unacked: 10, Delivered: 30, Acked: 30})}, []string{allOK}},
		{"consumers fall behind", Queue{Consumers: 1, Ready: 1100, Unacked: 10, Trend: 4.02, OldestMs: oldMs, Steps: minuteOfSteps(Step{Unacked: 10, Delivered: 10, Acked: 10})}, []string{
			oneWarning, "warning falling_behind: Consumers of q are falling behind by 4/s. Ready: 1100. Unacknowledged: 10." + listConsumersSuffix}},
		{"consumers begin to fall behind with uneven traffic", Queue{Consumers: 1, Ready: 135, Steps: minuteOfSteps(Step{Ready: 81, Acked: 8})}, []string{
			allOK, "notice falling_behind: Consumers of q are falling behind by 0.9/s. Ready: 135. Unacknowledged: 0." + listConsumersSuffix}},
		{"consumers fall behind without a prefetch limit", Queue{Consumers: 1, Unacked: 500, Trend: 4, Steps: minuteOfSteps(Step{Delivered: 30, Acked: 10})}, []string{
			allOK, "notice falling_behind: Consumers of q are falling behind by 4/s. Ready: 0. Unacknowledged: 500." + listConsumersSuffix}},
		{"a batch is collected", Queue{Consumers: 1, Unacked: 70, Trend: 1, Steps: minuteOfSteps(Step{Unacked: 10, Delivered: 5})}, []string{allOK}},
		{"consumers catch up", Queue{Consumers: 1, Ready: 135, Trend: -5, Steps: minuteOfSteps(Step{Ready: 81, Acked: 8})}, []string{allOK}},
		{"one burst", Queue{Consumers: 1, Ready: 900, Steps: minuteOfSteps(Step{Acked: 8})}, []string{allOK}},
		{"nearly constant backlog", Queue{Consumers: 1, Ready: 1015, Steps: minuteOfSteps(Step{Ready: 1000, Acked: 8})}, []string{allOK}},
		{"not stuck while consumers reject", Queue{Consumers: 1, Ready: 50, Unacked: 10, Steps: minuteOfSteps(Step{Unacked: 10, Delivered: 5})}, []string{allOK}},
		{"a job without a backlog is left to the leader", Queue{Consumers: 1, Unacked: 1, Steps: minuteOfSteps(Step{Unacked: 1})}, []string{allOK}},
		{"grows without a consumer", Queue{Ready: 20, Trend: 0.333, Steps: minuteOfSteps(Step{})}, []string{
			allOK, "notice no_consumer: Queue q has no consumer and grows by 0.33/s. Ready: 20. $ warren ctl list_messages -p shop q"}},
		{"deep, and never consumed", Queue{Ready: 1000, OldestMs: oldMs}, []string{allOK, "notice" + noConsumer("20 min", 1000)}},
		{"the workers have just left", Queue{Ready: 1, Consumed: 1, OldestMs: 20_000}, []string{allOK, "notice" + noConsumer("20 s", 1)}},
		{"the workers stay away", Queue{Ready: 1, Consumed: 1, OldestMs: oldMs}, []string{oneWarning, "warning" + noConsumer("20 min", 1)}},
		{"shallow without a consumer", Queue{Ready: 999}, []string{allOK}},
		{"reconnecting consumer", Queue{Ready: 5000, Steps: []Step{{}, {Delivered: 9, Acked: 9}}}, []string{allOK}},
		{"polled", Queue{Ready: 5000, Steps: append(minuteOfSteps(Step{})[:11], Step{Gets: 1})}, []string{allOK}},
		{"a delay queue", Queue{Delays: true, Ready: 5000, Trend: 1}, []string{allOK}},
		{"dead letters", Queue{Sample: api.MessageSample{Messages: 20, DeadLetters: 20}, Ready: 5000}, []string{allOK, "notice dead_letters: Queue q holds 5000 dead letters. $ warren ctl move_messages --to-origin -p shop q"}},
		{"a backlog in a destination of dead letters", Queue{Sample: api.MessageSample{Messages: 20}, Ready: 325, Trend: 1}, []string{
			allOK, "notice no_consumer: Queue q has no consumer and grows by 1/s. Ready: 325. $ warren ctl list_messages -p shop q"}},
		{"a backlog with some dead letters", Queue{Sample: api.MessageSample{Messages: 20, DeadLetters: 4}, Ready: 5000}, []string{
			allOK, "notice" + noConsumer("0 s", 5000)}},
		{"a few messages with some dead letters", Queue{Sample: api.MessageSample{Messages: 5, DeadLetters: 4}, Ready: 5}, []string{
			allOK, "notice dead_letters: Queue q holds dead letters among other messages. Ready: 5. $ warren ctl list_messages -p shop q"}},
		{"work from a delay queue whose consumers have left", Queue{Sample: api.MessageSample{Messages: 20, DeadLetters: 20, Expired: 20}, WasConsumed: true, Ready: 5000, OldestMs: oldMs}, []string{
			oneWarning, "warning" + noConsumer("20 min", 5000)}},
		{"not stuck while messages wait for a retry", Queue{Consumers: 1, Unacked: 70, Unheld: 70, Steps: minuteOfSteps(Step{Unacked: 10, Delivered: 5})}, []string{allOK}},
		{"consumers requeue everything", Queue{Consumers: 1, Unacked: 1, Steps: minuteOfSteps(Step{Unacked: 1, Delivered: 5, Redelivered: 5})}, []string{
			oneWarning, "warning stuck_consumers: Consumers of q return its messages and acknowledge none: 35 redeliveries in half a minute." + listConsumersSuffix}},
		{"an operator looks at messages", Queue{Ready: 20, Steps: minuteOfSteps(Step{Ready: 20, Gets: 20, Delivered: 20, Redelivered: 20})}, []string{allOK}},
		{"a job is retried", Queue{Consumers: 1, Unacked: 1, Steps: minuteOfSteps(Step{Unacked: 1, Delivered: 1, Redelivered: 1})}, []string{
			allOK, "notice stuck_consumers: Consumers of q return its messages and acknowledge none: 7 redeliveries in half a minute." + listConsumersSuffix}},
		{"a job is retried for ever", Queue{Consumers: 1, Unacked: 1, OldestMs: oldMs, Steps: minuteOfSteps(Step{Unacked: 1, Delivered: 1, Redelivered: 1})}, []string{
			oneWarning, "warning stuck_consumers: Consumers of q return its messages and acknowledge none: 7 redeliveries in half a minute." + listConsumersSuffix}},
		{"a batch is redelivered once", Queue{Consumers: 1, Unacked: 70, Steps: append([]Step{{Unacked: 1, Delivered: 70, Redelivered: 66}}, minuteOfSteps(Step{Unacked: 60})...)}, []string{
			allOK, "notice stuck_consumers: Consumers of q return its messages and acknowledge none: 66 redeliveries in half a minute." + listConsumersSuffix}},
		{"a batch was just acknowledged", Queue{Consumers: 1, Unacked: 3, Trend: 2, Steps: minuteOfSteps(Step{Unacked: 80, Acked: 90})}, []string{allOK}},
		{"consumers receive nothing", Queue{Consumers: 1, Ready: 5, Steps: minuteOfSteps(Step{Ready: 5})}, []string{
			oneWarning, "warning stuck_consumers: Consumers of q receive no messages. Ready: 5." + listConsumersSuffix}},
		{"growing dead-letter queue", Queue{Sample: api.MessageSample{Messages: 20, DeadLetters: 20}, Ready: 325, Trend: 1}, []string{
			allOK, "notice dead_letters: Queue q holds 325 dead letters, and receives 1/s more. $ warren ctl move_messages --to-origin -p shop q"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := healthyState(3)
			c.q.Name = Name{"shop", "q"}
			s.Queues = []Queue{c.q}
			wantDiagnosis(t, s, c.want...)
		})
	}
}

func TestHeadlineCountsOmittedFindings(t *testing.T) {
	s := healthyState(3)
	s.Monitor, s.Unavailable, s.MoreUnavailable = false, []Name{{"/", "lost"}}, 20
	for i := range findingsPerKindMax + 3 {
		s.Queues = append(s.Queues, Queue{Name: Name{"/", fmt.Sprint(i)}, Ready: 1, Consumed: 1, OldestMs: patience.Milliseconds()})
	}
	r := Diagnose(s)
	if got, want := fmt.Sprint(r.Level, r.Headline.Text, len(r.Findings), r.Omitted), "critical124 things need attention.101 map[no_consumer:3 queue_unavailable:20]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	var text strings.Builder
	r.Print(&text, strings.Clone)
	if !strings.Contains(text.String(), "and 93 more of the kind no_consumer") {
		t.Errorf("the printed report does not count the rest:\n%s", &text)
	}
}

func TestTopQueuesSortedByDepthThenRate(t *testing.T) {
	s := healthyState(3)
	s.Queues = []Queue{
		{Name: Name{"/", "idle"}, Steps: minuteOfSteps(Step{})},
		{Name: Name{"/", "busy"}, Ready: 2, Steps: minuteOfSteps(Step{Ready: 2, Taken: 50})},
		{Name: Name{"/", "busiest"}, Steps: minuteOfSteps(Step{Acked: 500})},
		{Name: Name{"/", "slow"}, Ready: 240, Steps: minuteOfSteps(Step{Acked: 10})},
	}
	var got []string
	for _, l := range Diagnose(s).Queues {
		got = append(got, fmt.Sprint(l.Name, " ", *l.In, " ", *l.Out))
	}
	if want := []string{"slow 6 2", "busiest 100 100", "busy 10 10"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNamesAreEscaped(t *testing.T) {
	s := healthyState(3)
	s.Losses = []Loss{{Name: Name{"it's $(x)", "{n}"}, IsExchange: true, Reason: "unroutable", Level: Warning, Messages: 2}}
	f := Diagnose(s).Findings[0]
	if f.Text != "Exchange {n} could not route 2 recent messages." || f.Command != `warren ctl timeline -p 'it'\''s $(x)'` {
		t.Errorf("got %q and %q", f.Text, f.Command)
	}
}

func TestLeaderMustBeReachableAndHaveMajority(t *testing.T) {
	s := healthyState(5)
	s.placeGroup(2, "id2", "id4", "id5")
	s.stopNode(2, 5)
	s.stopNode(3, 5)
	if got := fmt.Sprint(GroupsWithLeader(&api.Status{Members: s.Members, Groups: s.Groups})); got != "map[0:true]" {
		t.Errorf("got %s, want only the metadata: group 1 has no majority, and the leader of group 2 is down", got)
	}
}

func TestOfflineMQTTSessionIsNoWarning(t *testing.T) {
	for queue, want := range map[string]Level{
		mqtt.SessionQueue("sensor"):                 OK,
		mqtt.SessionQueue(strings.Repeat("s", 300)): OK,
		mqtt.ImportedQueue("sensor"):                OK,
		mqtt.SharedQueue("$share/workers/jobs"):     Warning,
	} {
		s := healthyState(3)
		s.Queues = []Queue{{Name: Name{"/", queue}, Ready: 5000, Consumed: 1, OldestMs: patience.Milliseconds()}}
		if got := Diagnose(s).Level; got != want {
			t.Errorf("%s: got %s, want %s", queue, got, want)
		}
	}
}

func TestBlockedKeyDoesNotAskForConsumers(t *testing.T) {
	for _, stalls := range [][]api.Stall{nil, {{Kind: api.StallKeyHeld, VHost: "/", Name: "q"}}} {
		s := healthyState(3)
		s.Stalls, s.Queues = stalls, []Queue{{Name: Name{"/", "q"}, IsKeyed: true, Consumers: 4, Ready: 500, Trend: 3}}
		if all := Diagnose(s).Findings; len(all) != 1 || !strings.Contains(all[0].Advice, "finer keys") {
			t.Errorf("got %+v", all)
		}
	}
}
