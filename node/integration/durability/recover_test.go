package durability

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
	"warren/node"
	"warren/node/groups"
	"warren/node/nodetest"
	"warren/node/recovery"
)

func TestRecoverFromOneOfFourNodes(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes := nodetest.StartFourWithFourGroups(t)
		ch := nodes[3].Channel()
		for i := range 8 {
			queue := fmt.Sprint("q", i)
			if _, err := ch.QueueDeclare(queue, true, false, false, false, amqp091.Table{"x-queue-leader-locator": "balanced"}); err != nil {
				t.Fatal(err)
			}
			if err := ch.QueueBind(queue, "to."+queue, "amq.topic", false, nil); err != nil {
				t.Fatal(err)
			}
			nodetest.Publish(t, ch, queue, queue)
		}
		for _, n := range nodes {
			n.Stop()
		}

		four := nodes[3]
		plan := recoverFrom(t, four.Config.DataDir)
		for i := range 8 {
			q := four.Broker.View().Queue("/", fmt.Sprint("q", i))
			if named := plan.Contents[uint64(q.Group)]; !slices.Contains(named, recovery.Queue{VHost: "/", Name: q.Name}) {
				t.Errorf("the plan names %v in group %d, want %s among them", named, q.Group, q.Name)
			}
		}
		four = nodetest.Start(t, *four.Config).AwaitReady()
		nodetest.Await(t, "the recovery to finish", func() bool {
			archivedPlans, _ := filepath.Glob(filepath.Join(four.Config.DataDir, "recovered-*.json"))
			return len(archivedPlans) == 1 && four.Reporter.Ready() == nil
		})
		if index := four.Broker.View().Index(); index < plan.Metadata+1000 {
			t.Errorf("metadata index = %d, want at least 1000 above %d so that queue IDs are not reused", index, plan.Metadata)
		}
		if n := four.Broker.View().Nodes(); len(n) != 1 {
			t.Errorf("members = %v, want only the survivor", n)
		}
		emptyQueues := 0
		ch = four.Channel()
		for i := range 8 {
			queue := fmt.Sprint("q", i)
			got, ok, err := ch.Get(queue, true)
			switch {
			case err != nil:
				t.Fatal(err)
			case !ok && isInSurvivingGroup(four, plan, queue):
				t.Errorf("%s has lost its message", queue)
			case !ok:
				emptyQueues++
			case string(got.Body) != queue:
				t.Errorf("queue %s has the unexpected message %q", queue, got.Body)
			}
			if err := ch.PublishWithContext(t.Context(), "amq.topic", "to."+queue, false, false, amqp091.Publishing{Body: []byte("new")}); err != nil {
				t.Fatal(err)
			}
			nodetest.Await(t, "a message routed by a restored binding", func() bool { got, ok, err := ch.Get(queue, true); return err == nil && ok && string(got.Body) == "new" })
		}
		if emptyQueues == 0 {
			t.Error("no queue was in the lost group")
		}

		nodetest.Start(t, nodetest.JoinConfig(t, "new", four)).AwaitReady()
	})
}

// isInSurvivingGroup reports whether a queue is in a group that the plan could save.
func isInSurvivingGroup(r *nodetest.Node, p *recovery.Plan, queue string) bool {
	q := r.Broker.View().Queue("/", queue)
	return !slices.ContainsFunc(p.Groups, func(o recovery.Outcome) bool { return o.Gone && o.Group == uint64(q.Group) })
}

func TestStartFailsAfterInterruptedRecovery(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		nodetest.Start(t, cfg).AwaitReady().Stop()
		report, err := recovery.Inspect(t.Context(), cfg.DataDir, func(err error) { t.Error(err) }, nodetest.NewLog(t))
		if err != nil {
			t.Fatal(err)
		}
		stalePlan := &recovery.Plan{Survivors: []string{report.Node}, Groups: []recovery.Outcome{{Alone: report.Node, Group: 0}}} // an old term
		if err := recovery.ApplyPlan(t.Context(), cfg.DataDir, report, stalePlan, func(err error) { t.Error(err) }, nodetest.NewLog(t)); err == nil {
			t.Fatal("the stale plan was applied")
		}
		if err := node.Run(t.Context(), cfg, nodetest.NewLog(t)); err == nil || !strings.Contains(err.Error(), "run warren recover") {
			t.Errorf("Run = %v, want the advice to run warren recover", err)
		}
	})
}

// recoverFrom runs warren recover on stopped nodes that are the only survivors.
func recoverFrom(t *testing.T, dirs ...string) (plan *recovery.Plan) {
	t.Helper()
	fatal, log := func(err error) { t.Error(err) }, nodetest.NewLog(t)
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
func loseReplica(r *nodetest.Node, id mq.GroupID) {
	r.T.Helper()
	if _, err := r.Cluster.Rebuild(uint64(id), errors.New("lost")); err != nil {
		r.T.Fatal(err)
	}
}

// loseGroup stops a node, and recovers it without the only replica of a group.
func loseGroup(r *nodetest.Node, id mq.GroupID) {
	r.T.Helper()
	r.Stop()
	loseReplica(r, id)
	recoverFrom(r.T, r.Config.DataDir)
}

func awaitRecovered(r *nodetest.Node) *nodetest.Node {
	r.T.Helper()
	nodetest.Await(r.T, "the recovery to finish", func() bool {
		p, err := recovery.LoadPlan(r.Config.DataDir)
		return p == nil && err == nil
	})
	return r.AwaitReady()
}

// The queues of a lost group are deleted and redeclared, and the deletion discards their messages.
func TestMessageConfirmedRightAfterRecoveryIsKept(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		nodetest.Declare(t, n.Channel(), "q")
		loseGroup(n, n.Broker.View().Queue("/", "q").Group)

		n = nodetest.Start(t, *n.Config)
		nodetest.Await(t, "clients to be admitted", n.Serving.Load)
		ch := n.Channel()
		nodetest.Publish(t, ch, "q", "first")
		awaitRecovered(n)
		nodetest.GetBody(t, ch, "q")
	})
}

func TestLostGroupBootstrapsWithoutFormerInitialMembers(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		const addedGroup = 3
		if err := n.Groups.Propose(t.Context(), meta.AddGroup(addedGroup, []mq.NodeID{mq.NodeID(n.Cluster.ID()), "lost", "lost too"})...); err != nil {
			t.Fatal(err)
		}
		nodetest.Await(t, "the replica to open", func() bool { return n.Groups.Get(addedGroup) != nil })
		loseGroup(n, addedGroup)
		awaitRecovered(nodetest.Start(t, *n.Config))
	})
}

func TestGroupRecoveredTwice(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		for range 2 {
			nodetest.Await(t, "the metadata to mark the group as bootstrapped", func() bool { initialMembers, _ := n.Broker.View().InitialMembers(1); return len(initialMembers) == 0 })
			loseGroup(n, 1)
			n = awaitRecovered(nodetest.Start(t, *n.Config))
		}
	})
}

// A node that joins during a recovery has no recovery plan, so the cluster must keep it from accepting
// clients too early.
func TestMessageConfirmedByNewNodeDuringRecoveryIsKept(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		nodetest.Declare(t, n.Channel(), "q")
		loseGroup(n, n.Broker.View().Queue("/", "q").Group)

		n = nodetest.Start(t, *n.Config)
		nodetest.Await(t, "a leader of the metadata", func() bool { return n.MetadataLedFor() > 0 })
		cfg := nodetest.JoinConfig(t, "new")
		cfg.Join, cfg.Network = []string{n.Cluster.Advertised()}, n.Config.Network // the metadata still has its former port
		newNode := nodetest.Start(t, cfg)
		nodetest.Await(t, "clients to be admitted", newNode.Serving.Load)
		ch := newNode.Channel()
		nodetest.Publish(t, ch, "q", "first")
		awaitRecovered(n)
		nodetest.GetBody(t, ch, "q")
	})
}

// A leader of an older build treats a plan without lost nodes as finished at once, and does not record that
// in the metadata.
func TestFollowerFinishesRecoveryDroppedByLeader(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		configs := nodetest.BootstrapConfigs(t, "one", "two")
		one, two := nodetest.Start(t, configs[0]), nodetest.Start(t, configs[1])
		nodetest.Declare(t, one.AwaitReady().Channel(), "q")
		two.AwaitReady().Stop()
		one.Stop()
		lostGroup := one.Broker.View().Queue("/", "q").Group
		loseReplica(one, lostGroup)
		loseReplica(two, lostGroup)
		loseReplica(two, groups.Metadata) // so that the other node leads the metadata
		recoverFrom(t, one.Config.DataDir, two.Config.DataDir)
		if _, err := recovery.ArchivePlan(one.Config.DataDir, time.Now()); err != nil {
			t.Fatal(err)
		}

		nodetest.Start(t, *one.Config)
		nodetest.Publish(t, awaitRecovered(nodetest.Start(t, *two.Config)).Channel(), "q", "first")
	})
}

// The deletion, declaration and bindings are more operations than fit into one metadata entry.
func TestRecoveryRedeclaresQueueWithManyBindings(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		nodetest.Declare(t, n.Channel(), "q")
		var binds []meta.Op
		for i := range meta.OpsMax {
			binds = append(binds, meta.Bind{Binding: meta.Binding{VHost: "/", Source: "amq.direct", Destination: "q", Key: fmt.Sprint(i)}})
		}
		if err := n.Groups.Propose(t.Context(), binds...); err != nil {
			t.Fatal(err)
		}
		loseGroup(n, n.Broker.View().Queue("/", "q").Group)

		n = awaitRecovered(nodetest.Start(t, *n.Config))
		if got := len(slices.Collect(n.Broker.View().BindingsToQueue("/", "q"))); got != len(binds) {
			t.Errorf("%d of %d bindings are left", got, len(binds))
		}
	})
}

// A paused or isolated leader continues the recovery with a stale View, after another leader has finished it.
// Its late steps must not delete messages.
func TestLateRecoveryStepKeepsDelayedMessages(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		if err := n.Channel().ExchangeDeclare("x", "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "direct"}); err != nil {
			t.Fatal(err)
		}
		staleView := n.Broker.View()
		loseGroup(n, staleView.InternalQueueOf("/", "x").Group)
		n = awaitRecovered(nodetest.Start(t, *n.Config))

		newQueueID := n.Broker.View().InternalQueueOf("/", "x").ID
		err := n.Recovery.Plan.Finish(t.Context(), func() *meta.View { return staleView }, n.Recovery.Proposer(t.Context()))
		if currentID := n.Broker.View().InternalQueueOf("/", "x").ID; currentID != newQueueID {
			t.Errorf("the delayed messages of queue %d are deleted: %v", newQueueID, err)
		}
	})
}

func TestRecoverAgainIfOtherSurvivorNeverStarts(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		configs := nodetest.BootstrapConfigs(t, "one", "two")
		one, two := nodetest.Start(t, configs[0]), nodetest.Start(t, configs[1])
		nodetest.Declare(t, one.AwaitReady().Channel(), "q")
		two.AwaitReady().Stop()
		one.Stop()
		lostGroup := one.Broker.View().Queue("/", "q").Group
		loseReplica(one, lostGroup)
		loseReplica(two, lostGroup)
		recoverFrom(t, one.Config.DataDir, two.Config.DataDir)

		if err := os.Remove(filepath.Join(one.Config.DataDir, "recovery.json")); err != nil {
			t.Fatal(err)
		}
		recoverFrom(t, one.Config.DataDir)
		ch := awaitRecovered(nodetest.Start(t, *one.Config)).Channel()
		nodetest.Publish(t, ch, "q", "first")
		nodetest.GetBody(t, ch, "q")
	})
}

// Removing the lost nodes is the last step of a recovery, and signals to the survivors that it is finished.
func TestForgetNodeDoesNotEndRecoveryEarly(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		nodetest.Declare(t, n.Channel(), "q")
		if err := n.Groups.Propose(t.Context(), meta.NodePut{ID: "lost", Name: "lost"}); err != nil {
			t.Fatal(err)
		}
		oldQueue := n.Broker.View().Queue("/", "q")
		loseGroup(n, oldQueue.Group)

		n = nodetest.Start(t, *n.Config)
		nodetest.Await(t, "a leader of the metadata", func() bool { return n.MetadataLedFor() > 0 })
		t.Log("forget_cluster_node:", n.Members.ForgetNode(t.Context(), "lost"))
		nodetest.Await(t, "the recovery to end", n.Recovery.Recovered)
		if n.Broker.View().Queue("/", "q").ID == oldQueue.ID {
			t.Error("the queue of the lost group was not declared again")
		}
	})
}

// Older builds can leave a removed node in the member list. Its removal must not count as the plan's last
// step.
func TestListedRemovedNodeDoesNotEndRecoveryEarly(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		nodetest.Declare(t, n.Channel(), "q")
		oldQueue := n.Broker.View().Queue("/", "q")
		n.AddForgottenMember("removed")
		loseGroup(n, oldQueue.Group)

		n = nodetest.Start(t, *n.Config)
		nodetest.Await(t, "clients to be admitted", n.Serving.Load)
		if n.Broker.View().Queue("/", "q").ID == oldQueue.ID {
			t.Error("the queue of the lost group was not declared again")
		}
	})
}

// The two other initial members are a majority. If they bootstrapped the group, they could confirm messages
// that the recovered first node would then overwrite.
func TestRecoveredGroupNotBootstrappedByOtherInitialMembers(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		const addedGroup = 100
		var nodes []*nodetest.Node
		var initialMembers []mq.NodeID
		for _, cfg := range nodetest.BootstrapConfigs(t, "one", "two", "three") {
			nodes = append(nodes, nodetest.Start(t, cfg))
		}
		for _, n := range nodes {
			initialMembers = append(initialMembers, mq.NodeID(n.AwaitReady().Cluster.ID()))
		}
		one, others := nodes[0], nodes[1:]
		for _, n := range others { // a file in its place keeps them from creating the replica
			if err := os.WriteFile(n.Cluster.GroupDir(addedGroup), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if err := one.Groups.Propose(t.Context(), meta.AddGroup(addedGroup, initialMembers)...); err != nil {
			t.Fatal(err)
		}
		nodetest.Await(t, "the replica on the first node to open", func() bool { return one.Groups.Get(addedGroup) != nil })
		for _, n := range others {
			n.Stop()
			if err := os.Remove(n.Cluster.GroupDir(addedGroup)); err != nil {
				t.Fatal(err)
			}
		}
		one.Stop()
		recoverFrom(t, one.Config.DataDir, others[0].Config.DataDir, others[1].Config.DataDir)

		others = []*nodetest.Node{nodetest.Start(t, *others[0].Config), nodetest.Start(t, *others[1].Config)}
		for _, n := range others {
			nodetest.Await(t, "the replica to open", func() bool { return n.Groups.Get(addedGroup) != nil })
			if servers, _, err := n.Groups.Get(addedGroup).Servers(); err != nil || len(servers) > 0 {
				t.Fatalf("%s bootstrapped the group a second time, with %v (%v)", n.Config.Name, servers, err)
			}
		}
		nodes = append(others, nodetest.Start(t, *one.Config))
		nodetest.Await(t, "all three nodes to become voters", func() bool { return len(nodetest.Voters(t, nodes, addedGroup)) == 3 })
	})
}

// Two survivors are no majority of five replicas, but each of them has every group.
func TestRecoverFromTwoOfFiveReplicas(t *testing.T) {
	longtest.Require(t, "recovers a cluster of five nodes")
	nodetest.RunSimulated(t, func(t *testing.T) {
		var nodes []*nodetest.Node
		add := func(name string) {
			cfg := nodetest.SingleNodeConfig(t, name)
			if len(nodes) > 0 {
				cfg = nodetest.JoinConfig(t, name, nodes...)
			}
			cfg.Groups, cfg.Replicas = 2, 5
			nodes = append(nodes, nodetest.Start(t, cfg).AwaitReady())
		}
		awaitVoters := func(want int) {
			nodetest.Await(t, fmt.Sprint(want, " voters in each group"), func() bool {
				return !slices.ContainsFunc([]mq.GroupID{groups.Metadata, 1, 2}, func(g mq.GroupID) bool { return len(nodetest.Voters(t, nodes, g)) != want })
			})
		}
		for i := range 5 {
			add(fmt.Sprint("n", i))
		}
		awaitVoters(5)
		ch, queues := nodes[0].Channel(), []string{"a", "b"}
		for _, queue := range queues {
			if _, err := ch.QueueDeclare(queue, true, false, false, false, amqp091.Table{"x-queue-leader-locator": "balanced"}); err != nil {
				t.Fatal(err)
			}
			nodetest.Publish(t, ch, queue, queue)
		}
		for _, g := range []mq.GroupID{groups.Metadata, 1, 2} {
			nodetest.Await(t, "the survivors to have all entries", func() bool {
				applied := min(nodes[3].Groups.Get(g).AppliedIndex(), nodes[4].Groups.Get(g).AppliedIndex())
				return !slices.ContainsFunc(nodes, func(n *nodetest.Node) bool { return n.Groups.Get(g).AppliedIndex() > applied })
			})
		}
		for _, n := range nodes {
			n.Stop()
		}

		nodes = nodes[3:]
		plan := recoverFrom(t, nodes[0].Config.DataDir, nodes[1].Config.DataDir)
		if slices.ContainsFunc(plan.Groups, func(o recovery.Outcome) bool { return o.Alone == "" || o.Old }) {
			t.Errorf("outcomes = %+v, want each group to continue from one current replica", plan.Groups)
		}
		for i, n := range nodes {
			n.Config.ClusterListen = n.Address()
			nodes[i] = nodetest.Start(t, *n.Config)
		}
		for _, n := range nodes {
			awaitRecovered(n)
		}
		awaitVoters(2)
		ch = nodes[1].Channel()
		for _, queue := range queues {
			if body := nodetest.GetBody(t, ch, queue); body != queue {
				t.Errorf("queue %s has %q, want its message", queue, body)
			}
		}
		for i := range 3 {
			add(fmt.Sprint("new", i))
		}
		awaitVoters(5)
	})
}
