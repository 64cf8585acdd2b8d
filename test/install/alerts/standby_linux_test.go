package alerts

import amqp "github.com/rabbitmq/amqp091-go"

// startWithStandby starts the lab's cluster with the queue "invoices", and returns its standby.
func (l *lab) startWithStandby() *lab {
	l.start(1)
	l.declare("invoices", nil)
	standby := &lab{t: l.t}
	standby.start(1)
	standby.Follow(l.Cluster, l.HTTPAddresses())
	standby.WaitCaughtUp()
	return standby
}

// After a handover, the watched cluster has lost its consumers and has a growing backlog. Only its lag may raise an alert.
func lostPrimary(l *lab) {
	other := l.startWithStandby()
	l.consume("invoices", 0)
	l.watch()
	l.ctl("standby", "handover")
	other.WaitReady()
	ch := other.channel()
	for range 10_000 {
		must(l.t, ch.Publish("", "invoices", false, false, amqp.Publishing{}))
	}
	other.keepPublishing("invoices", 1)
	l.prometheus.await(l.prometheus.shorten(`rabbitmq_detailed_queue_messages_ready offset 11m > 10000`))
	l.prometheus.wantNone(`ALERTS{alertname!~"WarrenStandbyBehind|WarrenDiskFillsUp"}`) // other tests use the same disk
	l.spares("")
	other.Node(1).Kill()
	l.fires("")
	other.Node(1).Start()
	l.resolves()
}

func supersededPrimary(l *lab) {
	other := l.startWithStandby()
	l.watch()
	other.ctl("standby", "promote", "--force")
	l.fires(`role="superseded"`)
	other.ctl("set_user_tags", "guest", "administrator", "standby")
	l.ctl("standby", "follow", "--discard", "http://guest:guest@"+other.HTTPAddresses()[0])
	l.resolves()
}

func lostStandby(l *lab) {
	other := l.startWithStandby()
	l.watch()
	l.prometheus.await("warren_standby_reported_lag_seconds")
	other.Node(1).Kill()
	l.fires("")
	other.Node(1).Start()
	l.resolves()
}

func twoPrimaries(l *lab) {
	other := l.startWithStandby()
	l.watch()
	other.ctl("standby", "promote", "--force")
	l.prometheus.await(`warren_standby_role{role="superseded"}`)
	l.spares("")
	l.ctl("standby", "promote", "--force")
	l.fires("")
	l.ctl("standby", "unpair")
	l.resolves()
}
