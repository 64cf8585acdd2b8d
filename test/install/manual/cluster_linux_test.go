package manual

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"warren/management/api"
)

var threeNodes = []string{"node1", "node2", "node3"}

// createCluster creates the three-node cluster that most recipes (test scenarios) start from.
func (l *lab) createCluster() {
	l.t.Helper()
	l.install(threeNodes...)
	l.section("operate/clustering.md#create-a-cluster").run(threeNodes...).run("node1").run(threeNodes...).run(threeNodes...).
		run("node2").wantOutput("warren@node1", "warren@node2", "warren@node3")
	l.wantCluster(threeNodes...)
	if warnings := l.status("node1").Warnings; len(warnings) > 0 {
		l.t.Fatalf("the new cluster has warnings: %q", warnings)
	}
}

// createClusterWithMessages creates the cluster and publishes messages to the queue "orders".
func (l *lab) createClusterWithMessages() {
	l.t.Helper()
	l.createCluster()
	l.publish("node1", guestURL, "orders")
}

func (l *lab) addNode(name string) {
	l.t.Helper()
	l.install(name)
	l.section("operate/clustering.md#add-a-node").run(name).run(name).wantOutput("warren@node1", "warren@"+name)
}

func createClusterWithoutPackage(l *lab) {
	l.section("operate/clustering.md#without-the-package").run(workstation).wantOutput("(?s)Running Nodes.*node1.*node2.*node3")
	l.publish(workstation, "amqp://guest:guest@127.0.0.1:5771/", "orders")
	l.sh(workstation, "warren ctl --data-dir warren-data/node1 shutdown")
	l.wantMessages(workstation, "amqp://guest:guest@127.0.0.1:5773/", "orders")
}

// growToThreeNodes checks that the users and messages of a single node survive its loss once two nodes have joined it.
func growToThreeNodes(l *lab) {
	l.install(threeNodes...)
	l.publish("node1", guestURL, "orders")
	l.section(createUsersSection).run("node1")

	l.section("operate/clustering.md#from-one-node-to-three").run("node2", "node3").run("node1").run("node2", "node3").run("node1")

	l.destroy("node1")
	l.wantMessages("node3", "amqp://app:change-me@127.0.0.1/", "orders")
}

func addAndRemoveNode(l *lab) {
	l.createClusterWithMessages()
	l.addNode("node4")
	l.wantCluster("node1", "node2", "node3", "node4")
	l.wantMessages("node4", guestURL, "orders")
	l.eventually(func() error {
		status := l.status("node4")
		if !slices.ContainsFunc(status.Groups, func(g api.Group) bool { return g.ID != 0 && slices.Contains(g.Replicas, status.NodeID) }) {
			return errors.New("node4 has no replica of a queue group")
		}
		return nil
	})

	removal := l.section("operate/clustering.md#remove-a-node").run("node1")
	l.wantCluster(threeNodes...)
	l.wantMessages("node1", guestURL, "orders")
	l.awaitScript("node4", "grep 'removed from' "+journalFile)
	removal.run("node4")
}

func replaceNode(l *lab) {
	l.createClusterWithMessages()
	forget := func() { l.section("operate/clustering.md#replace-a-node").runUntilAccepted("node1") }
	add := func() { l.addNode("node3") }
	for _, steps := range [][]func(){{forget, add}, {add, forget}} { // the page allows both orders
		lostID := l.status("node3").NodeID
		l.destroy("node3")
		l.eventually(func() error {
			if l.status("node1").Members[2].Alive || l.status("node2").Members[2].Alive {
				return errors.New("the other nodes have not noticed the loss of node3")
			}
			return nil
		})
		for _, step := range steps {
			step()
		}
		l.wantCluster(threeNodes...)
		if l.status("node1").Members[2].ID == lostID {
			l.t.Fatal("the lost node is still a member")
		}
		l.sh("node1", "warren ctl await_online_quorum_plus_one")
	}

	// The replacement holds a replica and votes, so the cluster survives the next loss.
	l.destroy("node1")
	l.wantMessages("node3", guestURL, "orders")
}

func drainAndUpgrade(l *lab) {
	l.createClusterWithMessages()

	maintenance := l.section("operate/clustering.md#maintenance-mode").run("node1")
	l.wantError("a connection to the drained node", l.login("node1", guestURL))
	if code, _, err := l.site("node1").Readiness(); code != http.StatusServiceUnavailable {
		l.t.Fatalf("the drained node's readiness is %d, %v", code, err)
	}
	l.wantMessages("node2", guestURL, "orders")
	maintenance.run("node1")
	l.wantMessages("node1", guestURL, "orders")

	const rolling = "operate/upgrading.md#rolling-upgrade"
	for _, name := range threeNodes {
		l.sh(name, "touch warren_NEW_amd64.deb")
		l.wantRestart(name, func() { l.section(rolling).run(name).run(name).skip().run(name) })
	}
	for _, name := range threeNodes {
		l.wantRestart(name, func() { l.section(rolling).run(name).skip().run(name).run(name) })
	}
	l.wantCluster(threeNodes...)

	before := l.status("node1").Queues[0].Group
	l.section("operate/clustering.md#queue-placement").run("node1").wantOutput(fmt.Sprintf(`^orders\s+%d\s+warren@node`, before))
	if after := l.status("node1").Queues[0].Group; after == before {
		l.t.Fatalf("orders is still in group %d", after)
	}
	l.wantMessages("node3", guestURL, "orders")
}

// wantRestart asserts that steps restarts a node's process, and that the node then serves the messages in the
// queue "orders".
func (l *lab) wantRestart(name string, steps func()) {
	l.t.Helper()
	before := l.machineByName(name).service.process()
	steps()
	if l.machineByName(name).service.process() == before {
		l.t.Fatalf("%s was not restarted", name)
	}
	l.must(l.login(name, guestURL))
	l.wantMessages(name, guestURL, "orders")
}
