package envelope

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"warren/amqp/wire"
	"warren/mq"
)

// A flood creates objects that have no memory account, so only the backstop can stop it.
const (
	floodConnections, floodChannels, floodConsumers, floodBindings = "connections", "channels", "consumers", "bindings"

	floodFilesMax      = 16_000
	floodExchange      = "flood"
	floodArgumentBytes = 4000
)

// flood creates objects on the first node until it refuses one, and then removes them.
func (r *run) flood() {
	if r.load.flood == "" {
		return
	}
	r.call("/", &wire.ExchangeDeclare{Exchange: floodExchange, Type: "direct"}, &wire.QueueDeclare{Queue: floodExchange})
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	var count atomic.Int64
	var workers sync.WaitGroup
	for range topologyWorkers {
		workers.Go(func() {
			var err error
			for err == nil {
				err = r.floodOnConnection(ctx, &count)
			}
			if ctx.Err() != nil {
				return
			}
			replaced := r.hasReplacedConnections() // this also checks that a full node survives its metrics
			if ctx.Err() == nil && !strings.Contains(err.Error(), "the node has no memory for") && !replaced {
				r.fail("service", "after %d %s: %v", count.Load(), r.load.flood, err)
			}
			cancel()
		})
	}
	for ctx.Err() == nil { // a new connection is not refused, but replaces another
		sleep(ctx, time.Second)
		if r.hasReplacedConnections() {
			cancel()
		}
	}
	workers.Wait()
	r.Logf("the node took %d %s", count.Load(), r.load.flood)
	r.mustRequest(http.MethodDelete, "queues/%2F/"+floodExchange, nil, nil)
	r.stallReason.Store(&Violation{Kind: "alarm", Detail: "an alarm stays after the flood"})
	r.await(func() bool { return r.nodeWithAlarm() == "" })
}

func (r *run) hasReplacedConnections() bool {
	count, _ := r.nodes[0].Site().Metric(`warren_protection_engaged_total{protection="replaced"}`)
	return count > 0
}

// floodOnConnection opens a connection that lasts as long as ctx, and creates its share of the objects.
func (r *run) floodOnConnection(ctx context.Context, count *atomic.Int64) error {
	c, err := r.dialAMQP(ctx, 0, "/")
	arguments := mq.Table{{Key: "padding", Value: strings.Repeat("x", floodArgumentBytes)}}
	for channel := uint16(2); err == nil && channel <= channelsMax; channel++ {
		r.recordProgress()
		name := fmt.Sprint(count.Add(1))
		switch r.load.flood {
		case floodConnections:
			return nil
		case floodChannels:
			err = c.call(channel, &wire.ChannelOpen{})
		case floodConsumers:
			err = c.call(1, &wire.BasicConsume{Queue: floodExchange, ConsumerTag: name, Arguments: arguments})
		case floodBindings:
			err = c.call(1, &wire.QueueBind{Queue: floodExchange, Exchange: floodExchange, RoutingKey: name, Arguments: arguments})
		}
	}
	return err
}
