package alerts

import (
	"context"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// fillUntil publishes to the queue "forgotten" until a query has a result. After each message, it waits for a scrape.
func (l *lab) fillUntil(query string) {
	ctx, stop := context.WithCancel(l.t.Context())
	defer stop()
	ch := l.channel()
	go func() {
		for range time.Tick(15 * time.Second / l.prometheus.speed) {
			if ctx.Err() != nil || ch.Publish("", "forgotten", false, false, amqp.Publishing{Body: make([]byte, 1<<20)}) != nil {
				return
			}
		}
	}()
	l.prometheus.await(query)
}

func (l *lab) startWithForgottenQueue() {
	l.startOnSmallDisk()
	l.declare("forgotten", nil)
	l.publish("forgotten", 100, make([]byte, 1<<20)) // about half of the space
	l.watch()
}

// The warning comes before a queue is blocked.
func backlogNearDiskLimit(l *lab) {
	l.startWithForgottenQueue()
	l.fillUntil(`ALERTS{alertname="WarrenDiskNearlyFull"}`)
	l.fires(`instance="node1"`)
	l.prometheus.wantNone(`max_over_time(warren_blocked_queues[1d]) > 0`)
	l.ctl("purge_queue", "forgotten")
	l.resolves()
}

// The first blocks can end when the node frees its log, so the queue grows until one lasts.
func backlogAtDiskLimit(l *lab) {
	l.startWithForgottenQueue()
	l.fillUntil(`ALERTS{alertname="WarrenQueuesBlocked",alertstate="firing"}`)
	l.fires("")
	l.ctl("delete_queue", "forgotten")
	l.resolves()
}

func (l *lab) startWithQuota() {
	l.start(1)
	l.declare("forgotten", nil)
	l.ctl("set_vhost_limits", `{"max-bytes": 1000000}`)
	l.watch()
}

func backlogNearQuota(l *lab) {
	l.startWithQuota()
	l.publish("forgotten", 1, make([]byte, 900_000))
	l.fires(`vhost="/"`)
	l.prometheus.wantNone(`warren_vhost_quota_reached == 1`)
	l.ctl("purge_queue", "forgotten")
	l.resolves()
}

func backlogAtQuota(l *lab) {
	l.startWithQuota()
	l.publish("forgotten", 1, make([]byte, 1_100_000))
	l.fires(`vhost="/"`)
	l.ctl("clear_vhost_limits")
	l.resolves()
}
