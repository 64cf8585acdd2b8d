package app

import (
	"context"
	"sync"
	"time"
)

const (
	messagesPerScript = 3
	closePatience     = 2 * time.Second
)

// cronJobs runs one short-lived script after another. Each publishes without confirms, and leaves.
func cronJobs(r *run) {
	queue := r.declare("orders", nil)
	r.startWorker(queue, 10, r.forEach(r.complete))

	for first := 0; first < r.jobs; first += messagesPerScript {
		r.runScript(r.broker, queue, first)
	}
	r.await(r.allDone)
}

// blockedCronJobs runs such scripts on a node with an alarm. They have all left long before it ends.
func blockedCronJobs(r *run) {
	queue := r.declare("orders", nil)
	r.startWorker(queue, 10, r.forEach(r.complete))

	var scripts sync.WaitGroup
	for first := 0; first < r.jobs; first += messagesPerScript {
		scripts.Go(func() { r.runScript(r.broker.through(r.broker.DialAlarmed), queue, first) })
	}
	r.broker.AwaitEvent()
	scripts.Wait()
	r.await(r.allDone)
}

func (r *run) runScript(b Broker, queue string, firstJob int) {
	err := r.publishAndLeave(b, queue, firstJob)
	if err != nil {
		r.recordDisturbance(err.Error())
	}
}

func (r *run) publishAndLeave(b Broker, queue string, firstJob int) error {
	ctx, closeSocket := context.WithCancel(r.limit)
	defer closeSocket()
	conn, err := b.Connect(ctx)
	if err != nil {
		return err
	}
	ch, err := conn.Channel()
	if err != nil {
		return err
	}

	for _, m := range r.startJobs(firstJob, messagesPerScript) {
		err = ch.Publish("", queue, false, false, m)
		if err != nil {
			return err
		}
	}

	// A blocked connection gets no answer to its close, and the script ends without one.
	defer time.AfterFunc(closePatience, closeSocket).Stop()
	_ = conn.Close()
	return nil
}
