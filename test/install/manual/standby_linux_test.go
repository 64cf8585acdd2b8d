package manual

import "strings"

const standbyPage = "operate/standby.md#"

func rehearseDisaster(l *lab) {
	l.section(standbyPage+"rehearse-on-your-machine").run(workstation).wantOutput(`^role: primary$`, `^order 1$`)
}

// operateStandby makes node2 the standby of node1, and moves a queue's messages through every change of roles.
func operateStandby(l *lab) {
	l.install("node1", "node2")
	tls := l.section("security/tls.md#enable-tls").run("node1")
	l.sh("node1", strings.Replace(tls.peek(), " node3", "", 1))
	tls.skip().run("node1", "node2")
	for _, name := range []string{"node1", "node2"} {
		// The certificates have names, and the test's clients do not use TLS.
		l.sh(name, "sed -i 's/^listeners.tcp .*/cluster.advertise = "+name+":25672/' /etc/warren/conf.d/tls.conf")
	}
	tls.run("node1", "node2")
	l.publish("node1", guestURL, "orders")
	l.section(standbyPage + "set-up-a-standby").run("node1").run("node2")
	l.awaitScript("node2", "warren ctl standby status | grep 'replication point: 2'")
	l.section(standbyPage+"watch-the-lag").run("node2").wantOutput(`^other cluster: https://node1:15671$`, `^lag: `)
	l.section(standbyPage + "test-a-failover").run("node2").wantOutput(`^test: `).run("node2")
	l.awaitScript("node2", "warren ctl standby status | grep 'replication point: 2'")
	l.sh("node2", "systemctl restart warren; warren ctl await_startup")

	l.section(standbyPage + "switch-sites-without-loss").skip().run("node1")
	l.wantError("a login at the former primary", l.login("node1", guestURL))
	l.section(standbyPage + "switch-sites-without-loss").run("node2")

	l.sh("node1", "systemctl stop warren")
	l.section(standbyPage + "promote-after-a-disaster").run("node2")
	l.sh("node1", "systemctl start warren")
	l.awaitScript("node1", "warren ctl standby status | grep superseded; warren ctl await_startup")
	l.section(standbyPage + "bring-the-old-primary-back").run("node1")
	l.sh("node2", "warren ctl standby handover")
	l.wantMessages("node1", guestURL, "orders")
	l.section(standbyPage + "end-the-pairing").run("node2").wantOutput(`^problem: the pairing has ended`)
}
