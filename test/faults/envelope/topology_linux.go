package envelope

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"sync"

	"warren/amqp/wire"
	"warren/mq"
	"warren/test/harness/client"
)

const (
	inputExchange   = "input"
	deadExchange    = "dead"
	deadQueueName   = "dead"
	linkVHost       = "source"
	topologyWorkers = 12 // connections that declare, purge or delete queues at once
)

type object = map[string]any

func (l Load) sourceVHost() string {
	if l.Link != none {
		return linkVHost
	}
	return "/"
}

// isServerNamed reports whether the broker names a queue. It does for half of the exclusive ones.
func (l Load) isServerNamed(queue int) bool { return l.Kind == exclusive && queue%2 == 0 }

// declarations returns the requests that create a queue and bind it.
func (l Load) declarations(queue int) []wire.Method {
	name, federated := queueName(queue), "federated-"+queueName(queue)
	if l.isServerNamed(queue) {
		name = "" // in a binding, the queue that the channel has declared last
	}
	declare := &wire.QueueDeclare{Queue: name, Durable: l.Kind == durable || l.Kind == stream, Exclusive: l.Kind == exclusive}
	addArgumentIf := func(applies bool, key string, value any) {
		if applies {
			declare.Arguments = append(declare.Arguments, mq.Field{Key: key, Value: value})
		}
	}
	addArgumentIf(l.Kind == stream, "x-queue-type", "stream")
	addArgumentIf(l.UrgentEvery > 0, "x-max-priority", int64(highPriority))
	addArgumentIf(l.Rate > 0, "x-max-delivery-rate", int64(l.Rate))
	addArgumentIf(l.Keys > 0, "x-group-header", keyHeader)
	addArgumentIf(l.Concurrency > 1, "x-group-concurrency", int64(l.Concurrency))
	addArgumentIf(l.TTL > 0, "x-message-ttl", int64(l.TTL))
	addArgumentIf(l.Limit > 0, "x-max-length", int64(l.Limit))
	addArgumentIf(l.Limit > 0, "x-overflow", l.Overflow)
	addArgumentIf(l.DeadLetterKind != none, "x-dead-letter-exchange", deadExchange)
	addArgumentIf(l.DeadLetterKind != none, "x-dead-letter-routing-key", strconv.Itoa(queue))
	addArgumentIf(l.DeadLimit > 0, "x-dead-letter-strategy", "at-least-once")
	addArgumentIf(l.Timeout > 0, "x-consumer-timeout", int64(l.Timeout))
	addArgumentIf(l.Keep > 0, "x-keep-acknowledged", fmt.Sprint(l.Keep, "s"))
	switch l.Link {
	case shovel:
		return []wire.Method{declare}
	case federation:
		return []wire.Method{declare, &wire.ExchangeDeclare{Exchange: federated, Type: "fanout", Durable: true}, &wire.QueueBind{Queue: name, Exchange: federated}}
	}
	return []wire.Method{declare, &wire.QueueBind{Queue: name, Exchange: inputExchange}}
}

// declareTopology creates the exchanges, and the queues that are not exclusive.
func (r *run) declareTopology() {
	l := r.load
	if l.usesMQTT() {
		return
	}
	if l.Link != none {
		r.addVHost(linkVHost)
	}
	input := &wire.ExchangeDeclare{Exchange: inputExchange, Type: "fanout", Durable: true}
	if l.Delay > 0 && l.DelayedBy == delayedByExchange {
		input.Type, input.Arguments = "x-delayed-message", mq.Table{{Key: "x-delayed-type", Value: "fanout"}}
	}
	r.call(l.sourceVHost(), input)
	if l.Relay > 0 {
		r.declareRelay()
	}
	if l.DeadLetterKind != none {
		r.declareDeadLetterQueue()
	}
	if l.Kind != exclusive {
		r.callForQueues("/", l.Queues, l.declarations)
	}
	if l.Link == shovel {
		r.callForQueues(linkVHost, l.Queues, func(queue int) []wire.Method {
			return []wire.Method{&wire.QueueDeclare{Queue: queueName(queue), Durable: true}, &wire.QueueBind{Queue: queueName(queue), Exchange: inputExchange}}
		})
	}
}

func (r *run) addVHost(name string) {
	r.mustRequest(http.MethodPut, "vhosts/"+name, object{}, nil)
	r.mustRequest(http.MethodPut, "permissions/"+name+"/guest", object{"configure": ".*", "write": ".*", "read": ".*"}, nil)
}

func (r *run) declareDeadLetterQueue() {
	declare := &wire.QueueDeclare{Queue: deadQueueName, Durable: r.load.DeadLetterKind == durable}
	if r.load.DeadLimit > 0 {
		declare.Arguments = mq.Table{{Key: "x-max-length", Value: int64(r.load.DeadLimit)}, {Key: "x-overflow", Value: rejectPublish}}
	}
	r.call("/", &wire.ExchangeDeclare{Exchange: deadExchange, Type: "fanout", Durable: true},
		declare, &wire.QueueBind{Queue: deadQueueName, Exchange: deadExchange})
}

// dropWaiting drops the waiting dead letters, as soon as some are listed.
func (r *run) dropWaiting() {
	r.await(func() bool {
		var list struct{ Items []object }
		r.mustRequest(http.MethodGet, "warren/waiting/%2F", nil, &list)
		return len(list.Items) > 0
	})
	var result struct{ Dropped int }
	r.mustRequest(http.MethodDelete, "warren/waiting/%2F/"+deadQueueName, nil, &result)
	if result.Dropped == 0 {
		r.fail("service", "none of the listed dead letters was dropped")
	}
}

// setPaused pauses or resumes the queues. A queue that the event deletes is never resumed.
func (r *run) setPaused(paused bool) {
	method := http.MethodDelete
	if paused {
		method = http.MethodPut
	}
	var workers sync.WaitGroup
	for worker := range topologyWorkers {
		workers.Go(func() {
			for queue := worker; queue < r.load.Queues; queue += topologyWorkers {
				if paused || !r.load.deletesQueue(queue) {
					r.mustRequest(method, "warren/queues/%2F/"+queueName(queue)+"/pause", nil, nil)
				}
			}
		})
	}
	workers.Wait()
}

// startShovels starts a shovel for each queue. Its source speaks AMQP 1.0 if the publishers do, and its destination if
// the consumers do.
func (r *run) startShovels() {
	for queue := range r.load.Queues {
		name := queueName(queue)
		value := object{"src-uri": "amqp:///" + linkVHost, "dest-uri": "amqp://", "reconnect-delay": 1}
		for end, protocol := range map[string]string{"src-": r.load.PublishProtocol, "dest-": r.load.ConsumeProtocol} {
			if protocol == amqpV10 {
				value[end+"protocol"], value[end+"address"] = "amqp10", "/queues/"+name
			} else {
				value[end+"queue"], value[end+"predeclared"] = name, true
			}
		}
		r.mustRequest(http.MethodPut, "parameters/shovel/%2F/"+name, object{"value": value}, nil)
	}
}

// startFederation returns when every link has bound its upstream queue.
func (r *run) startFederation() {
	r.mustRequest(http.MethodPut, "parameters/federation-upstream/%2F/source", object{"value": object{"uri": "amqp:///" + linkVHost, "exchange": inputExchange, "reconnect-delay": 1}}, nil)
	r.mustRequest(http.MethodPut, "policies/%2F/federate", object{"pattern": "^federated-", "apply-to": "exchanges", "definition": object{"federation-upstream": "source"}}, nil)
	maxRunning := 0
	r.await(func() bool {
		var links []struct{ Status string }
		r.mustRequest(http.MethodGet, "federation-links", nil, &links)
		running := 0
		for _, link := range links {
			if link.Status == "running" {
				running++
			}
		}
		if running > maxRunning {
			maxRunning = running
			r.recordProgress()
		}
		return running == r.load.Queues
	})
}

// deleteAll removes the links and queues that remain after the clients have disconnected.
func (r *run) deleteAll() {
	l := r.load
	if l.usesMQTT() {
		r.deleteMQTTState()
		return
	}
	if l.IdleQueues > 0 {
		r.mustRequest(http.MethodDelete, "vhosts/"+idleVHost, nil, nil)
	}
	if l.Link == federation {
		r.mustRequest(http.MethodDelete, "policies/%2F/federate", nil, nil)
	}
	if l.Relay > 0 {
		r.call("/", &wire.QueueDelete{Queue: relayName})
	}
	for queue := 0; l.Link == shovel && queue < l.Queues; queue++ {
		r.mustRequest(http.MethodDelete, "parameters/shovel/%2F/"+queueName(queue), nil, nil)
	}
	if l.Kind != exclusive {
		r.callForQueues("/", l.Queues, func(queue int) []wire.Method { return []wire.Method{&wire.QueueDelete{Queue: queueName(queue)}} })
	}
}

// call sends AMQP requests that must succeed.
func (r *run) call(vhost string, requests ...wire.Method) {
	r.callForQueues(vhost, 1, func(int) []wire.Method { return requests })
}

// callForQueues sends requests(i) for each i below queues, spreading the calls over all nodes.
func (r *run) callForQueues(vhost string, queues int, requests func(queue int) []wire.Method) {
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	var workers sync.WaitGroup
	for worker := range min(topologyWorkers, queues) {
		workers.Go(func() {
			c, err := r.dialAMQP(ctx, worker%r.load.Nodes, vhost)
			for queue := worker; err == nil && queue < queues; queue += topologyWorkers {
				err = c.call(1, requests(queue)...)
				r.recordProgress()
			}
			if err != nil {
				r.fail("service", "%v", err)
			}
		})
	}
	workers.Wait()
}

// mustRequest sends a request to the HTTP API that must succeed.
func (r *run) mustRequest(method, path string, body, response any) {
	if err := r.tryRequest(method, path, body, response); err != nil {
		r.fail("service", "%s /api/%s: %v", method, path, err)
	}
	if method != http.MethodGet {
		r.recordProgress()
	}
}

func (r *run) tryRequest(method, path string, body, response any) error {
	return r.tryRequestAt(r.nodes[0], method, path, body, response)
}

func (r *run) tryRequestAt(n *node, method, path string, body, response any) error {
	site := n.Site()
	resp, err := client.Guest(site.URL).WithClient(site.Web).Try(r.ctx, method, "/api/"+path, body)
	if err == nil && resp.StatusCode >= 300 {
		err = fmt.Errorf("%s: %s", resp.Status, resp.Body)
	}
	if err == nil && response != nil {
		err = json.Unmarshal(resp.Body, response)
	}
	return err
}
