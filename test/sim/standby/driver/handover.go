package driver

import (
	"sync"
	"time"

	"warren/amqp/wire"
	"warren/management/api"
	"warren/mq/basic"
	"warren/test/sim/remote"
	"warren/test/sim/runner"
	"warren/test/sim/standby/model"
	"warren/test/sim/standby/ops"
)

// handOver executes a Handover step.
func (o *operator) handOver(step ops.Step) {
	o.ensureStandby()
	change := o.beginHandover()
	if step.Transient {
		confirmed := make(chan bool)
		go func() { confirmed <- o.publishTransient(o.primary, step) }()
		err := o.command(o.primary, "handover", o.urls[change.Primary])
		change.Unforced = <-confirmed && err == nil
	}
	o.completeHandover(change)
}

// publishTransient reports whether a side has confirmed a message in a transient queue.
func (w *workload) publishTransient(side int, step ops.Step) bool {
	const queue = "transient"
	session, err := remote.Connect(w.Clusters[side], step.Node, vhost, wire.QueueDeclare{Queue: queue}, wire.ConfirmSelect{})
	if err != nil {
		return false
	}
	defer session.Close()
	time.Sleep(runner.Milliseconds(step.GapMs))
	session.Publish("", queue, basic.Properties{}, nil)
	method, _ := session.Next()
	_, confirmed := method.(*wire.BasicAck)
	return confirmed
}

func (o *operator) beginHandover() *model.Change {
	o.outdateSnapshots(0, 1)
	o.setBranch(1-o.primary, o.site(o.primary).branch)
	return o.beginChange(ops.Handover, 1-o.primary)
}

func (o *operator) completeHandover(change *model.Change) {
	o.await("take over", isPrimary, o.requestHandover)
	change.To, o.primary = o.Now(), change.Primary
}

// handOverHalfway returns as soon as the primary has become the standby. Its successor may not know that yet.
func (o *operator) handOverHalfway() (wait func()) {
	change := o.beginHandover()
	wait = o.requestHandoverInBackground()
	hasYielded := o.watch(func() bool {
		st, _ := o.status(o.primary)
		return st.Role == api.RoleStandby
	})
	if hasYielded {
		change.To, o.primary = o.Now(), change.Primary
	} else {
		o.completeHandover(change)
	}
	return wait
}

func (o *operator) requestHandover() error {
	return o.command(o.primary, "handover", o.urls[1-o.primary], "discard")
}

// requestHandoverInBackground begins a handover that the operator's next action may cause to fail.
func (o *operator) requestHandoverInBackground() (wait func()) {
	colleague := *o
	var handover sync.WaitGroup
	handover.Go(func() { _ = colleague.requestHandover() })
	return handover.Wait
}
