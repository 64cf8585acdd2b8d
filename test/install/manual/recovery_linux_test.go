package manual

import "strings"

func backUpAndRestore(l *lab) {
	const shopURL = guestURL + "shop"
	l.createClusterWithMessages()
	l.sh("node1", `warren ctl add_vhost shop; warren ctl set_permissions -p shop guest '.*' '.*' '.*'
		warren ctl add_user app secret; warren ctl set_permissions app '.*' '.*' '.*'`)
	for _, queue := range []string{"orders", "invoices", "returns"} {
		l.publish("node2", shopURL, queue)
	}
	l.section("operate/backup.md#take-a-backup").run("node1").run("node1")
	l.sh("node1", `[ "$(stat -c %a /backups/all.backup)" = 600 ]; ls /backups/warren-*.backup`)
	l.section("operate/backup.md#during-an-outage").run("node1")
	l.sh("node1", `! ls /backups/*.partial-backup`) // nothing is unavailable

	partialRestore := l.section("operate/backup.md#restore-a-vhost-or-some-queues")
	l.sh("node1", "warren ctl delete_vhost shop")
	partialRestore.run("node1")
	l.wantMessages("node3", shopURL, "returns")
	l.sh("node1", "for queue in orders invoices returns; do warren ctl delete_queue -p shop $queue; done")
	partialRestore.run("node1")
	l.wantMessages("node3", shopURL, "orders")
	l.wantMessages("node3", shopURL, "invoices")
	l.sh("node1", "[[ $(warren ctl list_queues -p shop) != *returns* ]]")
	l.wantMessages("node3", guestURL, "orders") // the partial restores must not have duplicated these messages

	l.copy("/backups", "node1", workstation)
	l.destroy(threeNodes...)
	l.createCluster()
	l.copy("/backups", workstation, "node2")
	fullRestore := l.section("operate/backup.md#restore-everything").run("node2")
	l.wantMessages("node1", "amqp://app:secret@127.0.0.1/", "orders")
	l.wantMessages("node3", shopURL, "invoices")
	fullRestore.run(workstation).wantOutput(`^orders\s+20$`)
}

func recoverOneSurvivor(l *lab) {
	l.createClusterWithMessages() // node1 leads orders, so it has every confirmed message
	l.destroy("node2", "node3")
	l.section("operate/disaster-recovery.md#a-majority-is-lost").run("node1").wantOutput("warren@node2", "warren@node3").run("node1")
	l.wantCluster("node1")
	l.wantMessages("node1", guestURL, "orders")
	l.sh("node1", "ls /var/lib/warren/recovered-*.json /var/lib/warren.before-recovery/node.json")

	l.addNode("node2")
	l.addNode("node3")
	l.wantCluster(threeNodes...)
	l.wantMessages("node3", guestURL, "orders")
}

func recoverSeveralSurvivors(l *lab) {
	l.createCluster()
	l.addNode("node4")
	l.addNode("node5")
	l.wantCluster("node1", "node2", "node3", "node4", "node5")
	l.publish("node1", guestURL, "orders")
	l.destroy("node3", "node4", "node5")

	survivors := l.section("operate/disaster-recovery.md#several-survivors").run("node1", "node2")
	forNode2 := strings.ReplaceAll(survivors.peek(), "node2", "node1")
	survivors.run("node1")
	l.sh("node2", forNode2)
	l.wantCluster("node1", "node2")
	l.wantMessages("node2", guestURL, "orders")
	l.publish("node2", guestURL, "invoices")
}

// extractOverwrittenMessages reproduces the mistake that the disaster recovery page describes: node1 restarts
// with an old copy of its data, and forms a majority with node3, which was down when the queue "orders" was
// filled.
func extractOverwrittenMessages(l *lab) {
	l.createCluster()
	l.publish("node1", guestURL, "orders")
	l.sh("node1", "warren ctl purge_queue orders; systemctl stop warren; cp -a /var/lib/warren old; systemctl start warren")
	l.sh("node3", "warren ctl await_online_quorum_plus_one; systemctl stop warren")
	l.publish("node2", guestURL, "orders")
	l.wantMessages("node1", guestURL, "orders")
	l.sh("node2", "systemctl stop warren")
	l.sh("node1", "systemctl stop warren; rm -r /var/lib/warren; mv old /var/lib/warren; systemctl start --no-block warren")
	l.sh("node3", "systemctl start warren")
	l.awaitScript("node3", `warren ctl list_queues name messages | grep -P '^orders\t0$'`)
	l.sh("node2", "systemctl start warren")
	l.awaitScript("node2", "grep 'the leader lacks entries that this replica has committed' "+journalFile)
	l.wantCluster(threeNodes...)

	l.sh("node2", "cp -a /var/lib/warren/overwritten/* saved")
	l.copy("saved", "node2", workstation)
	l.section("operate/disaster-recovery.md#a-node-was-restored-from-an-old-copy").run(workstation)
	l.copy("lost.backup", workstation, "node1")
	l.sh("node1", "warren restore lost.backup --vhost / orders")
	l.wantMessages("node1", guestURL, "orders")
}
