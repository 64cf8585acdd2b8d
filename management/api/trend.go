package api

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"
)

// ObjectRef identifies an object for which nodes keep statistics.
type ObjectRef struct {
	Kind  ObjectKind `json:"k"`
	ID    uint64     `json:"i,omitempty"` // a queue's ID, or a channel's number
	VHost string     `json:"v,omitempty"`
	Name  string     `json:"n,omitempty"`
}

// ObjectKind is the type of object that an ObjectRef identifies.
type ObjectKind byte

// The kinds of objects, with the fields of ObjectRef that identify them. ObjectCluster has no name: each node
// reports its own part of the cluster's total.
const (
	ObjectCluster    ObjectKind = iota + 1
	ObjectNode                  // by Name, which holds the node ID
	ObjectQueue                 // by ID; its leader reports it
	ObjectExchange              // by VHost and Name
	ObjectConnection            // by Name
	ObjectChannel               // by the Name of its connection, and ID
	ObjectVHost                 // by VHost
)

// Trend is a statistic's current value and history.
type Trend struct {
	Now  int64   `json:"n"`           // the current value
	Rate float64 `json:"r,omitempty"` // recent change per second
	// Past has one value per sampling interval (Range.Step), the latest first: a counter's increase during
	// the interval, or a gauge's value at its end. It covers only the known history.
	Past []int64 `json:"p,omitempty"`
	// Late is a counter's increase since the end of the latest interval.
	Late int64 `json:"l,omitempty"`
	// Removals is set only in the Trend named RemovalsName, which has no other values.
	Removals *Removals `json:"x,omitempty"`
	// State is set only in a queue's "consumers" Trend.
	State *QueueState `json:"q,omitempty"`
	// Doubt records which of these values are incomplete because a node's report is missing. It is set by the
	// node that sums the reports.
	Doubt Doubt `json:"-"`
}

// Gap is the reason why a value is incomplete, or 0 if it is complete. If several reasons apply, the highest
// is reported.
type Gap byte

// The values of Gap.
const (
	NotSampled    Gap = iota + 1 // a node has not taken the sample yet, or has not kept it
	LeaderChanged                // the value spans two leaders, or the former leader has not kept it
	NoLeader                     // a queue had no leader that responds
	NodeDown                     // a node that contributed to the value does not respond, or has restarted
	NoMajority                   // unreachable nodes may have been serving clients
)

// String returns the reason's name in the HTTP API.
func (g Gap) String() string {
	return [...]string{"", "not_sampled", "leader_changed", "no_leader", "node_down", "no_majority"}[g]
}

// Doubt records which values of a Trend are incomplete, and why. Now, Rate, Late and Past hold the Gap of the
// Trend field of the same name. An incomplete value is the sum of the available node reports only.
type Doubt struct {
	Now, Rate, Late Gap
	Past            []Gap // may be shorter than Trend.Past
	Queues          int   // the number of queues that are missing from Trend.Now
}

// At returns the Gap of Trend.Past[i].
func (d Doubt) At(i int) Gap {
	if i < len(d.Past) {
		return d.Past[i]
	}
	return 0
}

// add combines the gaps of two Trends that are summed. The sum is incomplete wherever either term is.
func (d Doubt) add(other Doubt) Doubt {
	sum := Doubt{Now: max(d.Now, other.Now), Rate: max(d.Rate, other.Rate), Late: max(d.Late, other.Late), Queues: d.Queues + other.Queues}
	for i := range max(len(d.Past), len(other.Past)) {
		sum.Past = append(sum.Past, max(d.At(i), other.At(i)))
	}
	return sum
}

// RemovalsName is the key of a queue's Removals in its Trends. The Removals are sent with the other
// statistics so that all describe the same moment.
const RemovalsName = "removals"

// Increase returns the growth of a counter, in its samples and since the latest one.
func (t Trend) Increase() int64 {
	n := t.Late
	for _, step := range t.Past {
		n += step
	}
	return n
}

// Add returns the sum of two trends. It may change t.Past.
func (t Trend) Add(other Trend) Trend {
	if len(other.Past) > len(t.Past) {
		t.Past, other.Past = slices.Clone(other.Past), t.Past
	}
	for i, v := range other.Past {
		t.Past[i] += v
	}

	return Trend{
		Now: t.Now + other.Now, Rate: t.Rate + other.Rate, Past: t.Past, Late: t.Late + other.Late,
		State: cmp.Or(t.State, other.State), Removals: newerRemovals(t.Removals, other.Removals), Doubt: t.Doubt.add(other.Doubt),
	}
}

// Trends maps RabbitMQ's names of statistics to their values. It is nil if nothing is known.
type Trends map[string]Trend

// Add adds the trends that another node reports for the same object. If other comes from a queue's leader
// (only the leader reports "consumers"), it supplies the current values that were unknown so far.
func (t Trends) Add(other Trends) Trends {
	if t == nil {
		return other
	}
	_, fromLeader := other["consumers"]
	for name, b := range other {
		a := t[name]
		if fromLeader {
			a.Doubt.Now, a.Doubt.Queues = 0, 0
		}
		t[name] = a.Add(b)
	}
	return t
}

// Removals returns a queue's removal counters, or nil if its leader has not reported them.
func (t Trends) Removals() *Removals { return t[RemovalsName].Removals }

// State returns a queue's state, or nil if its leader has not reported it.
func (t Trends) State() *QueueState { return t["consumers"].State }

// AddState adds the statistics without history to a queue's fields, if its leader has reported them.
func (t Trends) AddState(fields map[string]any) {
	s := t.State()
	if s == nil {
		return
	}
	fields["memory"], fields["consumer_utilisation"], fields["consumer_capacity"] = s.Memory, s.Utilisation, s.Utilisation
	fields["messages_unacknowledged_ram"], fields["messages_ready_ram"] = s.UnackedInMemory, t["messages_ram"].Now-int64(s.UnackedInMemory)
	if s.HeadTimestamp != nil {
		fields["head_message_timestamp"] = *s.HeadTimestamp
	}
	if s.Backlog != nil {
		s.Backlog.addFields(fields)
	}
	if s.IdleSinceMs != 0 {
		fields["idle_since"] = time.UnixMilli(s.IdleSinceMs).UTC().Format("2006-01-02T15:04:05.000-07:00")
	}
}

// TickSeconds is the interval between stored samples.
const TickSeconds = 5

// Range selects samples by maximum age and interval, in seconds. A zero Step selects none.
type Range struct {
	Age  int64 `json:"a,omitempty"`
	Step int64 `json:"s,omitempty"` // in whole ticks
}

// Ranges holds a Range for each of RabbitMQ's categories of statistics.
type Ranges struct {
	Until   int64 `json:"u"` // Unix time of the latest sample; the same for all nodes
	Lengths Range `json:"l"` // for queue lengths
	Rates   Range `json:"m"` // for message rates
	Data    Range `json:"d"` // for the bytes transferred by connections
	Node    Range `json:"n"` // for all other statistics
	// Idle also requests samples for the time in which an object did not change or exist.
	Idle bool `json:"i,omitempty"`
	// LengthsOnly lets nodes omit all statistics of a queue but its lengths and the number of its consumers.
	LengthsOnly bool `json:"o,omitempty"`
	// At is when the request was made.
	At time.Time `json:"-"`
	// TimedOut, if set, collects the IDs of the nodes that did not respond in time. They are not asked again, so the
	// batches of a list wait for each only once.
	TimedOut *sync.Map `json:"-"`
}

// Of returns the Range for a statistic.
func (r *Ranges) Of(name string) Range {
	switch name {
	case "messages", "messages_ready", "messages_unacknowledged":
		return r.Lengths
	case "recv_oct", "send_oct":
		return r.Data
	}
	if IsMessageStat(name) {
		return r.Rates
	}
	return r.Node
}

var messageStats = []string{
	"publish", "confirm", "return_unroutable", "drop_unroutable", "deliver", "deliver_no_ack", "get", "get_no_ack", "get_empty",
	"redeliver", "ack", "deliver_get", "publish_in", "publish_out",
}

// IsMessageStat reports whether a statistic belongs in RabbitMQ's message_stats.
func IsMessageStat(name string) bool { return slices.Contains(messageStats, name) }

// IsOfMessages reports whether a statistic counts messages: it is a message counter (see IsMessageStat), or
// its name begins with "messages", like the queue lengths.
func IsOfMessages(name string) bool {
	return IsMessageStat(name) || strings.HasPrefix(name, "messages")
}

// gauges are the statistics that can decrease. All others are counters.
var gauges = []string{
	"messages", "messages_ready", "messages_unacknowledged", "consumers", "mem_used", "disk_free", "fd_used", "sockets_used", "proc_used", "connections", "channels",
}

// HasPast reports whether past samples of the named statistic are kept. Otherwise only its current value is
// available.
func HasPast(name string) bool {
	return name != "consumers" && name != "messages_ram" && name != "messages_scheduled" && name != "messages_retrying" && !strings.HasPrefix(name, "message_bytes")
}

// IsGauge reports whether a statistic can decrease.
func IsGauge(name string) bool { return slices.Contains(gauges, name) }
