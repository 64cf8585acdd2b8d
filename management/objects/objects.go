package objects

import (
	"bytes"
	"fmt"
	"io"
	"iter"
	"maps"
	"net/url"
	"slices"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// Node provides the local node's objects. No method contacts another node, so the Own methods report only
// what this node holds.
type Node interface {
	View() *meta.View
	OwnFigures() api.NodeInfo
	OwnConnections() []api.Connection
	OwnChannels(yield func(api.Channel) bool)
	// OwnExchange counts the messages that the node's clients have published to an exchange.
	OwnExchange(vhost, name string) mq.MessageStats
	// OwnQueues calls visit for each queue that the node leads. It reads the queues in batches.
	OwnQueues(visit func(*api.LedQueue))
	// LocalShares returns the node's replicas and readers of some streams.
	LocalShares(streams []mq.QueueID) []api.StreamShare
}

// The prefixes of metric names, by endpoint.
const (
	plainPrefix    = "rabbitmq_"
	detailedPrefix = "rabbitmq_detailed_"
	clusterPrefix  = "rabbitmq_cluster_"
)

// filterBytesMax limits the length of the queue filter.
const filterBytesMax = 1024

// Query selects metrics.
type Query struct {
	families []string
	vhosts   []string // empty selects all
	queues   *meta.Filter
}

// ParseQuery parses URL parameters such as ?family=queue_coarse_metrics&vhost=/&queue=^orders. All except
// queue can be repeated.
func ParseQuery(v url.Values) (q Query, err error) {
	q.families, q.vhosts = slices.Compact(slices.Sorted(slices.Values(v["family"]))), v["vhost"]
	if expression := v.Get("queue"); expression != "" {
		if len(expression) > filterBytesMax {
			return q, fmt.Errorf("queue: the expression has more than %d bytes", filterBytesMax)
		}
		if q.queues, err = meta.CompileFilter(expression); err != nil {
			return q, fmt.Errorf("queue: %w", err)
		}
	}
	return q, nil
}

func (q *Query) matchesVHost(name string) bool {
	return len(q.vhosts) == 0 || slices.Contains(q.vhosts, name)
}

func (q *Query) matchesQueue(vhost, queue string) bool {
	return q.matchesVHost(vhost) && (q.queues == nil || q.queues.MatchString(queue))
}

// WriteDetailed writes the families that a query names.
func WriteDetailed(out io.Writer, n Node, q *Query) error {
	w := newWriter(out, detailedPrefix)
	writeFamilies(w, n, q)
	cluster := &writer{w: w.w, prefix: clusterPrefix}
	for _, name := range q.families {
		if f := clusterFamilies[name]; f != nil {
			f(cluster, n.View(), q.matchesVHost)
		}
	}
	return w.w.Flush()
}

// WriteAll writes the metrics of every queue, connection and channel. It omits waitFamily, which has a dozen series for each queue.
func WriteAll(out io.Writer, n Node) error {
	w := newWriter(out, plainPrefix)
	q := Query{families: slices.Concat(slices.Sorted(maps.Keys(connectionFamilies)), slices.Sorted(maps.Keys(channelFamilies)),
		slices.Sorted(maps.Keys(trafficFamilies)), slices.Sorted(maps.Keys(exchangeFamilies)),
		[]string{removalFamily, backlogFamily, deliveryControlFamily, streamFamily, streamConsumerFamily}, slices.Sorted(maps.Keys(queueFamilies)))}
	writeFamilies(w, n, &q)
	return w.w.Flush()
}

// Families returns the sorted names of the families that a query can select.
func Families() []string {
	families := []string{loginFamily, removalFamily, waitFamily, backlogFamily, deliveryControlFamily, streamFamily, streamConsumerFamily}
	for _, names := range []iter.Seq[string]{
		maps.Keys(queueFamilies), maps.Keys(connectionFamilies), maps.Keys(channelFamilies), maps.Keys(nodeFamilies), maps.Keys(clusterFamilies),
		maps.Keys(trafficFamilies), maps.Keys(exchangeFamilies),
	} {
		families = slices.AppendSeq(families, names)
	}
	slices.Sort(families)
	return families
}

// Names returns the names of the RabbitMQ metrics that WriteAll writes.
func Names() []string {
	return slices.Concat(metricNames(connectionFamilies), metricNames(channelFamilies), metricNames(queueFamilies), metricNames(trafficFamilies), metricNames(exchangeFamilies))
}

func metricNames[T any](families map[string][]metric[T]) (names []string) {
	for _, family := range families {
		for _, m := range family {
			names = append(names, plainPrefix+m.name)
		}
	}
	return names
}

// EachChannelSum calls visit with each channel metric, summed over the given channels.
func EachChannelSum(channels iter.Seq[api.Channel], visit func(name, help string, sum float64)) {
	var metrics []metric[api.Channel]
	for _, family := range channelFamilies {
		metrics = append(metrics, family...)
	}
	sums := make([]float64, len(metrics))
	var c api.Channel // allocated once
	for c = range channels {
		for i, m := range metrics {
			v := m.value(&c)
			if v != absentValue {
				sums[i] += v
			}
		}
	}
	for i, m := range metrics {
		visit(plainPrefix+m.name, m.help+", summed over all channels", sums[i])
	}
}

func writeFamilies(w *writer, n Node, q *Query) {
	if metrics := selectedMetrics(q, nodeFamilies); len(metrics) > 0 {
		f := n.OwnFigures()
		t := newTable(metrics)
		t.add(&f)
		t.write(w)
	}
	if slices.Contains(q.families, loginFamily) {
		t := newTable(loginMetrics)
		for _, l := range n.OwnFigures().Logins.ByProtocol() {
			t.add(&l.Logins, "protocol", l.Protocol)
		}
		t.write(w)
	}
	if metrics := selectedMetrics(q, connectionFamilies); len(metrics) > 0 {
		t := newTable(metrics)
		for _, c := range n.OwnConnections() {
			t.add(&c, "channel", c.Name) // RabbitMQ's label for both
		}
		t.write(w)
	}
	writeChannels(w, n, q)
	if metrics := selectedMetrics(q, exchangeFamilies); len(metrics) > 0 {
		t := newTable(metrics)
		eachExchange(n.View(), q.matchesVHost, func(x *meta.Exchange) {
			if counts := n.OwnExchange(x.VHost, x.Name); counts.Publish > 0 {
				t.add(&counts, "vhost", x.VHost, "exchange", x.Name)
			}
		})
		t.write(w)
	}
	writeQueues(w, n, q)
	writeStreams(w, n, q)
}

func writeChannels(w *writer, n Node, q *Query) {
	states, traffic := newTable(selectedMetrics(q, channelFamilies)), newTable(selectedMetrics(q, trafficFamilies))
	if len(states.metrics)+len(traffic.metrics) == 0 {
		return
	}
	for c := range n.OwnChannels {
		name := api.ChannelName(c.Connection, c.Number)
		states.add(&c, "channel", name)
		if q.matchesVHost(c.VHost) {
			traffic.add(&c.Messages, "channel", name, "vhost", c.VHost)
		}
	}
	states.write(w)
	traffic.write(w)
}

func writeQueues(w *writer, n Node, q *Query) {
	metrics, withRemovals := selectedMetrics(q, queueFamilies), slices.Contains(q.families, removalFamily)
	withBacklogs, withControls := slices.Contains(q.families, backlogFamily), slices.Contains(q.families, deliveryControlFamily)
	withWaits := slices.Contains(q.families, waitFamily)
	if len(metrics) == 0 && !withRemovals && !withWaits && !withBacklogs && !withControls {
		return
	}
	t, types, labels := newTable(metrics), []string(nil), []string{"vhost", "", "queue", ""}
	var usedQueues []usedQueue
	var waitedQueues []waitedQueue
	backlogs, controls := newTable(backlogMetrics), newTable(deliveryControlMetrics)
	n.OwnQueues(func(x *api.LedQueue) {
		if !q.matchesQueue(x.VHost, x.Name) {
			return
		}
		if withRemovals && x.Removals.Enqueued() > 0 {
			usedQueues = append(usedQueues, usedQueue{len(types), x.Removals})
		}
		if withWaits && x.Waits.Count() > 0 {
			waitedQueues = append(waitedQueues, waitedQueue{len(types), x.Waits})
		}
		labels[1], labels[3] = x.VHost, x.Name
		t.add(x, labels...)
		if withBacklogs && x.Backlog != nil {
			backlogs.add(x.Backlog, labels...)
		}
		if withControls && (x.Paused || x.DeliveryRate > 0) {
			controls.add(x, labels...)
		}
		types = append(types, x.Type)
	})
	t.write(w)
	if withRemovals {
		writeRemovals(w.withWarrenPrefix(), t, usedQueues)
	}
	if withWaits {
		writeWaits(w.withWarrenPrefix(), t, waitedQueues)
	}
	if withBacklogs {
		backlogs.write(w.withWarrenPrefix())
	}
	if withControls {
		controls.write(w.withWarrenPrefix())
	}
	w.writeHeader("queue_info", gauge, "1 for each queue, with its type as a label") // accompanies every queue family
	for i, kind := range types {
		w.labelBuf = append(append(append(w.labelBuf[:0], bytes.TrimSuffix(t.labelsOf(i), []byte("}"))...), `,queue_type="rabbit_`...), kind...)
		w.writeUint("queue_info", append(w.labelBuf, `_queue",membership="leader"}`...), 1)
	}
}

// selectedMetrics returns the metrics of the families in a query, without duplicates.
func selectedMetrics[T any](q *Query, families map[string][]metric[T]) (metrics []metric[T]) {
	for _, name := range q.families {
		for _, m := range families[name] {
			if !slices.ContainsFunc(metrics, func(other metric[T]) bool { return other.name == m.name }) {
				metrics = append(metrics, m)
			}
		}
	}
	return metrics
}
