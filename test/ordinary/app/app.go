// Package app has small AMQP 0-9-1 applications, written as their users would write them. Each does a fixed number of
// jobs, reconnects after any error, and reports what it achieved. They run on Warren and on RabbitMQ.
package app

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"net"
	"sync"
	"time"

	"warren/test/ordinary/score"
)

// Application is a program with its publishers and workers.
type Application struct {
	Name       string
	Distant    bool   // it needs Broker.DialDistant
	AtMostOnce bool   // it loses jobs with its connection, so a restart leaves nothing to check
	Finding    string // the kind of finding of doctor that its own behaviour may cause
	Paced      bool   // it checks that it does not wait for Broker.Lag, so other applications must not slow it down
	Spans      Event  // if not 0, it runs only across one of these events, and calls Broker.AwaitEvent

	jobs     int
	scalable bool // fewer jobs make the same situation
	bytes    int  // of a message; 0 means smallBytes
	timesOut bool // the broker may cancel its consumers and repeat its jobs
	untimed  bool // its duration says nothing about the broker's speed
	main     func(*run)
}

// Event is something that happens once to a cluster. Events can be combined into a set.
type Event int

const (
	Restart Event = 1 << iota // the nodes stop cleanly and return, in turn
	Crash                     // the applications' node is killed, and returns
	Alarm                     // another node has an alarm for a minute
)

// All lists the applications. The function of each one describes it.
var All = []Application{
	{Name: "web", jobs: 100, Finding: "no_consumer", main: web},
	{Name: "slow-workers", jobs: 120, scalable: true, main: slowWorkers},
	{Name: "forgotten-ack", jobs: 50, timesOut: true, Finding: "stuck_consumers", main: forgottenAck},
	{Name: "late-acks", jobs: 100, timesOut: true, main: lateAcks},
	{Name: "rising-prefetch", jobs: 200, main: risingPrefetch},
	{Name: "rpc", jobs: 200, scalable: true, main: rpc},
	{Name: "retries", jobs: 200, scalable: true, Finding: "missing_destination", main: retries}, // until both queues exist
	{Name: "batches", jobs: 10000, scalable: true, main: batches},
	{Name: "polling", jobs: 400, scalable: true, main: polling},
	{Name: "short-ttl", jobs: 200, scalable: true, AtMostOnce: true, main: shortTTL},
	{Name: "short-lived-queues", jobs: 40, scalable: true, main: shortLivedQueues},
	{Name: "distant-publisher", jobs: 120, scalable: true, bytes: 100_000, Distant: true, main: distantPublisher},
	{Name: "large-messages", jobs: 8, scalable: true, bytes: 4 << 20, main: largeMessages},
	{Name: "cron-jobs", jobs: 120, scalable: true, AtMostOnce: true, main: cronJobs},
	{Name: "background-jobs", jobs: 10, timesOut: true, untimed: true, Finding: "stuck_consumers", main: backgroundJobs},
	{Name: "full-queue", jobs: 200, scalable: true, untimed: true, Finding: "queue_full", main: fullQueue},
	{Name: "atomic-commits", jobs: 40, Paced: true, main: atomicCommits},
	{Name: "dead-letters", jobs: 40, Paced: true, main: deadLetters},
	{Name: "delays", jobs: 40, Paced: true, main: delays},
	{Name: "blocked-cron-jobs", jobs: 18, Spans: Alarm, main: blockedCronJobs},
	{Name: "outage", jobs: 1300, Spans: Alarm, Finding: "queue_full", main: outage},
	{Name: "subscribers", jobs: 6, Spans: Restart, main: subscribers},
	{Name: "new-jobs", jobs: 200, Spans: Restart, main: newJobs},
	{Name: "abandoned-backlog", jobs: 500, Spans: Crash, main: abandonedBacklog},
	{Name: "backlog", jobs: 500, Spans: Restart | Crash, main: backlog}, // last, so that a crash follows its work at once
}

// IsTimed reports whether the application's speed can be compared between brokers.
func (a Application) IsTimed() bool { return !a.untimed && a.Spans == 0 }

// Light returns the application with a quarter of its jobs, unless its situation needs them all.
func (a Application) Light() Application {
	if a.scalable {
		a.jobs /= 4
	}
	return a
}

// QueuePrefix begins the names of the application's queues.
func (a Application) QueuePrefix() string { return "ordinary." + a.Name + "." }

// Dialer opens a TCP connection to a broker.
type Dialer func(context.Context) (net.Conn, error)

// Broker says how an application reaches a broker.
type Broker struct {
	URL         string // gives the user, the password and the vhost
	Dial        Dialer
	DialDistant Dialer
	DialAlarmed Dialer      // reaches the node that has an alarm
	TLS         *tls.Config // nil for plain TCP
	Restarts    bool        // nodes restart, which explains errors and repeated jobs
	// Lag, if not 0, is the least time that one node of three needs to store something for the others.
	Lag time.Duration
	// AwaitEvent says that the application is ready for the event that it spans, and returns after that event.
	AwaitEvent func()
	// AfterJobs, if set, is called when an application has done its jobs, and still has its queues and workers.
	AfterJobs func()
}

// run is one execution of an application.
type run struct {
	*ledger
	broker  Broker
	padding []byte          // the end of every message
	limit   context.Context // its end closes all sockets
	active  context.Context // ends with limit, or when main has returned
	clients sync.WaitGroup
	name    string // unique, for queues
	// These are deleted afterwards.
	queues, exchanges []string
}

// Run runs the application until it has done its jobs or reached the time limit, and then deletes what it declared.
func (a Application) Run(ctx context.Context, b Broker, timeLimit time.Duration) score.Result {
	limit, cancel := context.WithTimeout(ctx, timeLimit)
	defer cancel()
	active, stop := context.WithCancel(limit)
	r := &run{
		ledger: newLedger(a.jobs), broker: b, padding: newPadding(a.bytes),
		limit: limit, active: active, name: a.QueuePrefix() + rand.Text(),
	}
	a.main(r)
	if limit.Err() != nil {
		r.recordFault("not finished after %v", timeLimit)
	}
	if b.AfterJobs != nil {
		b.AfterJobs()
	}
	stop()
	r.clients.Wait()
	r.deleteDeclared(ctx)
	return r.result(a.timesOut || b.Restarts)
}

// await waits for an event or for the end of the run.
func (r *run) await(event <-chan struct{}) {
	select {
	case <-event:
	case <-r.active.Done():
	}
}
