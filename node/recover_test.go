package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/fsm/meta"
	"warren/internal/longtest"
	"warren/mq"
	"warren/node/groups"
	"warren/node/recovery"
)

func TestRecoverFromOneOfFourNodes(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		nodes := startFourWithFourGroups(t)
		ch := nodes[3].channel()
		for i := range 8 {
			queue := fmt.Sprint("q", i)
			if _, err := ch.QueueDeclare(queue, true, false, false, false, amqp091.Table{"x-queue-leader-locator": "balanced"}); err != nil {
				t.Fatal(err)
			}
			if err := ch.QueueBind(queue, "to."+queue, "amq.topic", false, nil); err != nil {
				t.Fatal(err)
			}
			publish(t, ch, queue, queue)
		}
		for _, n := range nodes {
			n.stop()
		}

		four := nodes[3]
		plan := recoverFrom(t, four.cfg.DataDir)
		for i := range 8 {
			q := four.broker.View().Queue("/", fmt.Sprint("q", i))
			if named := plan.Contents[uint64(q.Group)]; !slices.Contains(named, recovery.Queue{VHost: "/", Name: q.Name}) {
				t.Errorf("the plan names %v in group %d, want %s among them", named, q.Group, q.Name)
			}
		}
		four = start(t, four.cfg).awaitReady()
		await(t, "the recovery to finish", func() bool {
			archivedPlans, _ := filepath.Glob(filepath.Join(four.cfg.DataDir, "recovered-*.json"))
			return len(archivedPlans) == 1 && four.reporter.Ready() == nil
		})
		if index := four.broker.View().Index(); index < plan.Metadata+1000 {
			t.Errorf("metadata index = %d, want at least 1000 above %d so that queue IDs are not reused", index, plan.Metadata)
		}
		if n := four.broker.View().Nodes(); len(n) != 1 {
			t.Errorf("members = %v, want only the survivor", n)
		}
		emptyQueues := 0
		ch = four.channel()
		for i := range 8 {
			queue := fmt.Sprint("q", i)
			got, ok, err := ch.Get(queue, true)
			switch {
			case err != nil:
				t.Fatal(err)
			case !ok && four.isInSurvivingGroup(plan, queue):
				t.Errorf("%s has lost its message", queue)
			case !ok:
				emptyQueues++
			case string(got.Body) != queue:
				t.Errorf("queue %s has the unexpected message %q", queue, got.Body)
			}
			if err := ch.PublishWithContext(t.Context(), "amq.topic", "to."+queue, false, false, amqp091.Publishing{Body: []byte("new")}); err != nil {
				t.Fatal(err)
			}
			await(t, "a message routed by a restored binding", func() bool { got, ok, err := ch.Get(queue, true); return err == nil && ok && string(got.Body) == "new" })
		}
		if emptyQueues == 0 {
			t.Error("no queue was in the lost group")
		}

		start(t, joinConfig(t, "new", four)).awaitReady()
	})
}

// isInSurvivingGroup reports whether a queue is in a group that the plan could save.
func (r *testNode) isInSurvivingGroup(p *recovery.Plan, queue string) bool {
	q := r.broker.View().Queue("/", queue)
	return !slices.ContainsFunc(p.Groups, func(o recovery.Outcome) bool { return o.Gone && o.Group == uint64(q.Group) })
}

func TestStartFailsAfterInterruptedRecovery(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		cfg := singleNodeConfig(t, "one")
		start(t, cfg).awaitReady().stop()
		report, err := recovery.Inspect(t.Context(), cfg.DataDir, func(err error) { t.Error(err) }, newLog(t))
		if err != nil {
			t.Fatal(err)
		}
		stalePlan := &recovery.Plan{Survivors: []string{report.Node}, Groups: []recovery.Outcome{{Alone: report.Node, Group: 0}}} // an old term
		if err := recovery.ApplyPlan(t.Context(), cfg.DataDir, report, stalePlan, func(err error) { t.Error(err) }, newLog(t)); err == nil {
			t.Fatal("the stale plan was applied")
		}
		if _, err := build(cfg, newLog(t)); err == nil || !strings.Contains(err.Error(), "run warren recover") {
			t.Errorf("build = %v, want the advice to run warren recover", err)
		}
	})
}

// recoverFrom runs warren recover on stopped nodes that are the only survivors.
func recoverFrom(t *testing.T, dirs ...string) (plan *recovery.Plan) {
	t.Helper()
	fatal, log := func(err error) { t.Error(err) }, newLog(t)
	var reports []recovery.Report
	for _, dir := range dirs {
		report, err := recovery.Inspect(t.Context(), dir, fatal, log)
		if err != nil {
			t.Fatal(err)
		}
		reports = append(reports, report)
	}
	plan, err := recovery.Decide(reports)
	if err != nil {
		t.Fatal(err)
	}
	for i, dir := range dirs {
		if err := recovery.ApplyPlan(t.Context(), dir, reports[i], plan, fatal, log); err != nil {
			t.Fatal(err)
		}
	}
	return plan
}

// loseReplica marks a replica of a stopped node as damaged.
func (r *testNode) loseReplica(id mq.GroupID) {
	r.t.Helper()
	if _, err := r.cluster.Rebuild(uint64(id), errors.New("lost")); err != nil {
		r.t.Fatal(err)
	}
}

// loseGroup stops a node, and recovers it without the only replica of a group.
func (r *testNode) loseGroup(id mq.GroupID) {
	r.t.Helper()
	r.stop()
	r.loseReplica(id)
	recoverFrom(r.t, r.cfg.DataDir)
}

func (r *testNode) awaitRecovered() *testNode {
	r.t.Helper()
	await(r.t, "the recovery to finish", func() bool {
		p, err := recovery.LoadPlan(r.cfg.DataDir)
		return p == nil && err == nil
	})
	return r.awaitReady()
}

// The queues of a lost group are deleted and redeclared, and the deletion discards their messages.
func TestMessageConfirmedRightAfterRecoveryIsKept(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		declare(t, n.channel(), "q")
		n.loseGroup(n.broker.View().Queue("/", "q").Group)

		n = start(t, n.cfg)
		await(t, "clients to be admitted", n.serving.Load)
		ch := n.channel()
		publish(t, ch, "q", "first")
		n.awaitRecovered()
		getBody(t, ch, "q")
	})
}

func TestLostGroupBootstrapsWithoutFormerInitialMembers(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		const addedGroup = 3
		if err := n.groups.Propose(t.Context(), meta.AddGroup(addedGroup, []mq.NodeID{mq.NodeID(n.cluster.ID()), "lost", "lost too"})...); err != nil {
			t.Fatal(err)
		}
		await(t, "the replica to open", func() bool { return n.groups.Get(addedGroup) != nil })
		n.loseGroup(addedGroup)
		start(t, n.cfg).awaitRecovered()
	})
}

func TestGroupRecoveredTwice(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		for range 2 {
			await(t, "the metadata to mark the group as bootstrapped", func() bool { initialMembers, _ := n.broker.View().InitialMembers(1); return len(initialMembers) == 0 })
			n.loseGroup(1)
			n = start(t, n.cfg).awaitRecovered()
		}
	})
}

// A node that joins during a recovery has no recovery plan, so the cluster must keep it from accepting
// clients too early.
func TestMessageConfirmedByNewNodeDuringRecoveryIsKept(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		declare(t, n.channel(), "q")
		n.loseGroup(n.broker.View().Queue("/", "q").Group)

		n = start(t, n.cfg)
		await(t, "a leader of the metadata", func() bool { return n.metadataLedFor() > 0 })
		cfg := joinConfig(t, "new")
		cfg.Join, cfg.Network = []string{n.cluster.Advertised()}, n.cfg.Network // the metadata still has its former port
		newNode := start(t, cfg)
		await(t, "clients to be admitted", newNode.serving.Load)
		ch := newNode.channel()
		publish(t, ch, "q", "first")
		n.awaitRecovered()
		getBody(t, ch, "q")
	})
}

// A leader of an older build treats a plan without lost nodes as finished at once, and does not record that
// in the metadata.
func TestFollowerFinishesRecoveryDroppedByLeader(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		configs := bootstrapConfigs(t, "one", "two")
		one, two := start(t, configs[0]), start(t, configs[1])
		declare(t, one.awaitReady().channel(), "q")
		two.awaitReady().stop()
		one.stop()
		lostGroup := one.broker.View().Queue("/", "q").Group
		one.loseReplica(lostGroup)
		two.loseReplica(lostGroup)
		two.loseReplica(groups.Metadata) // so that the other node leads the metadata
		recoverFrom(t, one.cfg.DataDir, two.cfg.DataDir)
		if _, err := recovery.ArchivePlan(one.cfg.DataDir, time.Now()); err != nil {
			t.Fatal(err)
		}

		start(t, one.cfg)
		publish(t, start(t, two.cfg).awaitRecovered().channel(), "q", "first")
	})
}

// The deletion, declaration and bindings are more operations than fit into one metadata entry.
func TestRecoveryRedeclaresQueueWithManyBindings(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		declare(t, n.channel(), "q")
		var binds []meta.Op
		for i := range meta.OpsMax {
			binds = append(binds, meta.Bind{Binding: meta.Binding{VHost: "/", Source: "amq.direct", Destination: "q", Key: fmt.Sprint(i)}})
		}
		if err := n.groups.Propose(t.Context(), binds...); err != nil {
			t.Fatal(err)
		}
		n.loseGroup(n.broker.View().Queue("/", "q").Group)

		n = start(t, n.cfg).awaitRecovered()
		if got := len(slices.Collect(n.broker.View().BindingsToQueue("/", "q"))); got != len(binds) {
			t.Errorf("%d of %d bindings are left", got, len(binds))
		}
	})
}

// A paused or isolated leader continues the recovery with a stale View, after another leader has finished it.
// Its late steps must not delete messages.
func TestLateRecoveryStepKeepsDelayedMessages(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		if err := n.channel().ExchangeDeclare("x", "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "direct"}); err != nil {
			t.Fatal(err)
		}
		staleView := n.broker.View()
		n.loseGroup(staleView.InternalQueueOf("/", "x").Group)
		n = start(t, n.cfg).awaitRecovered()

		newQueueID := n.broker.View().InternalQueueOf("/", "x").ID
		err := n.recovery.Plan.Finish(t.Context(), func() *meta.View { return staleView }, n.recovery.Proposer(t.Context()))
		if currentID := n.broker.View().InternalQueueOf("/", "x").ID; currentID != newQueueID {
			t.Errorf("the delayed messages of queue %d are deleted: %v", newQueueID, err)
		}
	})
}

func TestRecoverAgainIfOtherSurvivorNeverStarts(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		configs := bootstrapConfigs(t, "one", "two")
		one, two := start(t, configs[0]), start(t, configs[1])
		declare(t, one.awaitReady().channel(), "q")
		two.awaitReady().stop()
		one.stop()
		lostGroup := one.broker.View().Queue("/", "q").Group
		one.loseReplica(lostGroup)
		two.loseReplica(lostGroup)
		recoverFrom(t, one.cfg.DataDir, two.cfg.DataDir)

		if err := os.Remove(filepath.Join(one.cfg.DataDir, "recovery.json")); err != nil {
			t.Fatal(err)
		}
		recoverFrom(t, one.cfg.DataDir)
		ch := start(t, one.cfg).awaitRecovered().channel()
		publish(t, ch, "q", "first")
		getBody(t, ch, "q")
	})
}

// Removing the lost nodes is the last step of a recovery, and signals to the survivors that it is finished.
func TestForgetNodeDoesNotEndRecoveryEarly(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		declare(t, n.channel(), "q")
		if err := n.groups.Propose(t.Context(), meta.NodePut{ID: "lost", Name: "lost"}); err != nil {
			t.Fatal(err)
		}
		oldQueue := n.broker.View().Queue("/", "q")
		n.loseGroup(oldQueue.Group)

		n = start(t, n.cfg)
		await(t, "a leader of the metadata", func() bool { return n.metadataLedFor() > 0 })
		t.Log("forget_cluster_node:", n.members.ForgetNode(t.Context(), "lost"))
		await(t, "the recovery to end", n.recovery.Recovered)
		if n.broker.View().Queue("/", "q").ID == oldQueue.ID {
			t.Error("the queue of the lost group was not declared again")
		}
	})
}

// Older builds can leave a removed node in the member list. Its removal must not count as the plan's last
// step.
func TestListedRemovedNodeDoesNotEndRecoveryEarly(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		declare(t, n.channel(), "q")
		oldQueue := n.broker.View().Queue("/", "q")
		n.addForgottenMember("removed")
		n.loseGroup(oldQueue.Group)

		n = start(t, n.cfg)
		await(t, "clients to be admitted", n.serving.Load)
		if n.broker.View().Queue("/", "q").ID == oldQueue.ID {
			t.Error("the queue of the lost group was not declared again")
		}
	})
}

// The two other initial members are a majority. If they bootstrapped the group, they could confirm messages
// that the recovered first node would then overwrite.
func TestRecoveredGroupNotBootstrappedByOtherInitialMembers(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		const addedGroup = 100
		var nodes []*testNode
		var initialMembers []mq.NodeID
		for _, cfg := range bootstrapConfigs(t, "one", "two", "three") {
			nodes = append(nodes, start(t, cfg))
		}
		for _, n := range nodes {
			initialMembers = append(initialMembers, mq.NodeID(n.awaitReady().cluster.ID()))
		}
		one, others := nodes[0], nodes[1:]
		for _, n := range others { // a file in its place keeps them from creating the replica
			if err := os.WriteFile(n.cluster.GroupDir(addedGroup), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if err := one.groups.Propose(t.Context(), meta.AddGroup(addedGroup, initialMembers)...); err != nil {
			t.Fatal(err)
		}
		await(t, "the replica on the first node to open", func() bool { return one.groups.Get(addedGroup) != nil })
		for _, n := range others {
			n.stop()
			if err := os.Remove(n.cluster.GroupDir(addedGroup)); err != nil {
				t.Fatal(err)
			}
		}
		one.stop()
		recoverFrom(t, one.cfg.DataDir, others[0].cfg.DataDir, others[1].cfg.DataDir)

		others = []*testNode{start(t, others[0].cfg), start(t, others[1].cfg)}
		for _, n := range others {
			await(t, "the replica to open", func() bool { return n.groups.Get(addedGroup) != nil })
			if servers, _, err := n.groups.Get(addedGroup).Servers(); err != nil || len(servers) > 0 {
				t.Fatalf("%s bootstrapped the group a second time, with %v (%v)", n.cfg.Name, servers, err)
			}
		}
		nodes = append(others, start(t, one.cfg))
		await(t, "all three nodes to become voters", func() bool { return len(voters(t, nodes, addedGroup)) == 3 })
	})
}

// Two survivors are no majority of five replicas, but each of them has every group.
func TestRecoverFromTwoOfFiveReplicas(t *testing.T) {
	longtest.Require(t, "recovers a cluster of five nodes")
	runSimulated(t, func(t *testing.T) {
		var nodes []*testNode
		add := func(name string) {
			cfg := singleNodeConfig(t, name)
			if len(nodes) > 0 {
				cfg = joinConfig(t, name, nodes...)
			}
			cfg.Groups, cfg.Replicas = 2, 5
			nodes = append(nodes, start(t, cfg).awaitReady())
		}
		awaitVoters := func(want int) {
			await(t, fmt.Sprint(want, " voters in each group"), func() bool {
				return !slices.ContainsFunc([]mq.GroupID{groups.Metadata, 1, 2}, func(g mq.GroupID) bool { return len(voters(t, nodes, g)) != want })
			})
		}
		for i := range 5 {
			add(fmt.Sprint("n", i))
		}
		awaitVoters(5)
		ch, queues := nodes[0].channel(), []string{"a", "b"}
		for _, queue := range queues {
			if _, err := ch.QueueDeclare(queue, true, false, false, false, amqp091.Table{"x-queue-leader-locator": "balanced"}); err != nil {
				t.Fatal(err)
			}
			publish(t, ch, queue, queue)
		}
		for _, g := range []mq.GroupID{groups.Metadata, 1, 2} {
			await(t, "the survivors to have all entries", func() bool {
				applied := min(nodes[3].groups.Get(g).AppliedIndex(), nodes[4].groups.Get(g).AppliedIndex())
				return !slices.ContainsFunc(nodes, func(n *testNode) bool { return n.groups.Get(g).AppliedIndex() > applied })
			})
		}
		for _, n := range nodes {
			n.stop()
		}

		nodes = nodes[3:]
		plan := recoverFrom(t, nodes[0].cfg.DataDir, nodes[1].cfg.DataDir)
		if slices.ContainsFunc(plan.Groups, func(o recovery.Outcome) bool { return o.Alone == "" || o.Old }) {
			t.Errorf("outcomes = %+v, want each group to continue from one current replica", plan.Groups)
		}
		for i, n := range nodes {
			n.cfg.ClusterListen = n.address()
			nodes[i] = start(t, n.cfg)
		}
		for _, n := range nodes {
			n.awaitRecovered()
		}
		awaitVoters(2)
		ch = nodes[1].channel()
		for _, queue := range queues {
			if body := getBody(t, ch, queue); body != queue {
				t.Errorf("queue %s has %q, want its message", queue, body)
			}
		}
		for i := range 3 {
			add(fmt.Sprint("new", i))
		}
		awaitVoters(5)
	})
}
