// Package diagnosis turns the state of nodes, Raft groups, queues and links into findings with advice. The
// web UI, the HTTP API and `warren ctl doctor` all show its Report. Diagnose is a pure function, and a Doctor
// collects its input.
package diagnosis

import (
	"fmt"
	"io"
	"strings"

	"warren/management/api"
)

// Level is the severity of a Finding or of a Report.
type Level string

// The levels. A Report is OK if all its findings are notices.
const (
	OK       Level = "ok"
	Notice   Level = "notice"
	Warning  Level = "warning"
	Critical Level = "critical"
)

func (l Level) severity() int {
	switch l {
	case Critical:
		return 2
	case Warning:
		return 1
	}
	return 0
}

// Kind identifies the rule that made a Finding.
type Kind string

// The kinds of findings.
const (
	MajorityLost      Kind = "majority_lost"
	NodeDown          Kind = "node_down"
	NodeUnresponsive  Kind = "node_unresponsive"
	NodeUnfit         Kind = "node_unfit"
	NodeNotServing    Kind = "node_not_serving"
	MTUFault          Kind = "mtu_fault"
	WrongClock        Kind = "wrong_clock"
	ClocksDisagree    Kind = "clocks_disagree"
	MemoryAlarm       Kind = "memory_alarm"
	MemoryExhausted   Kind = "memory_exhausted"
	DiskAlarm         Kind = "disk_alarm"
	NoLeader          Kind = "no_leader"
	ReplicaDamaged    Kind = "replica_damaged"
	ReplicaSaved      Kind = "replica_saved"
	BudgetStalled     Kind = "budget_stalled"
	OutboxStalled     Kind = "outbox_stalled"
	Maintenance       Kind = "maintenance"
	Certificate       Kind = "certificate"
	ClusterPort       Kind = "cluster_port"
	QueueUnavailable  Kind = "queue_unavailable"
	StuckConsumers    Kind = "stuck_consumers"
	FallingBehind     Kind = "falling_behind"
	NoConsumer        Kind = "no_consumer"
	QueuePaused       Kind = "queue_paused"
	Unroutable        Kind = "unroutable"
	DeadLetters       Kind = "dead_letters"
	LinkDown          Kind = "link_down"
	LinkBlocked       Kind = "link_blocked"
	LinkStalled       Kind = "link_stalled"
	LinkFailed        Kind = "link_failed"
	ReplicaRebuilding Kind = "replica_rebuilding"
	ReplicaLagging    Kind = "replica_lagging"
	GroupStalled      Kind = "group_stalled"
	GroupSaturated    Kind = "group_saturated"
	TooFewVoters      Kind = "too_few_voters"
	ChangeStalled     Kind = "replica_change_stalled"
	TooFewNodes       Kind = "too_few_nodes"
	TooFewZones       Kind = "too_few_zones"
	ZoneMissing       Kind = "zone_missing"
	ZoneCritical      Kind = "zone_critical"
	ReplicasRequested Kind = "replicas_requested"
	MixedVersions     Kind = "mixed_versions"
	LevelHeld         Kind = "feature_level_held"
	StandbyBehind     Kind = "standby_behind"
	RoleChanging      Kind = "role_changing"
	Superseded        Kind = "superseded"
	RestoreMismatch   Kind = "restore_mismatch"
	TwoPrimaries      Kind = "two_primaries"
	StandbyStalled    Kind = "standby_stalled"
	TestPromotion     Kind = "test_promotion"
	PrimaryAddresses  Kind = "primary_addresses"
	Degraded          Kind = "degraded"
	HandoverStalled   Kind = "handover_stalled"
	RelocationStalled Kind = "relocation_stalled"
	QueueFull         Kind = "queue_full"
	KeyBlocked        Kind = "key_blocked"
	Incomplete        Kind = "incomplete"

	MessagesLost       Kind = "messages_lost"
	OldMessages        Kind = "old_messages"
	UnevenConsumers    Kind = "uneven_consumers"
	MissingDestination Kind = "missing_destination"
	UnknownArgument    Kind = "unknown_argument"
	SlowDisk           Kind = "slow_disk"

	DiskFilling  Kind = "disk_filling"
	QueueBlocked Kind = "queue_blocked"
	QuotaNear    Kind = "quota_near"
	QuotaReached Kind = "quota_reached"

	FailingClient Kind = "client_errors"
)

// Report is a diagnosis.
type Report struct {
	Level     Level      `json:"level"`
	Headline  Phrase     `json:"headline"`
	Tolerance *Tolerance `json:"tolerance,omitempty"`
	Findings  []Finding  `json:"findings"` // the worst first
	// Omitted counts, for each kind, the findings that were dropped because of findingsPerKindMax.
	Omitted map[Kind]int `json:"omitted,omitempty"`
	// Accepted has at most findingsPerKindMax of each kind.
	Accepted []AcceptedFinding `json:"accepted,omitempty"`
	// Queues are the deepest queues and, if few have messages, the busiest ones.
	Queues []Load `json:"queues"`
	// Space is nil in an anonymous Report.
	Space *api.Space `json:"space,omitempty"`
	// Anonymous marks a Report for a client that was not authenticated. It has aliases instead of node names.
	Anonymous bool `json:"anonymous,omitempty"`
	// Aliases maps those aliases to names, so that a client can read a later anonymous Report.
	Aliases map[string]string `json:"node_aliases,omitempty"`
	// Standby is nil if the cluster has only ever been a primary, and knows no other cluster.
	Standby *api.Standby `json:"standby,omitempty"`
}

// Finding is one problem or notice.
type Finding struct {
	Kind       Kind   `json:"kind"`
	Level      Level  `json:"level"`
	VHost      string `json:"vhost,omitempty"`
	ObjectType string `json:"object_type"` // cluster, node, vhost, exchange, queue, link or user
	Object     string `json:"object"`
	Phrase
	Advice         string `json:"advice"`
	AdviceTemplate string `json:"advice_template"` // filled from the Values of the finding's Phrase
	// Command is a suggested command that works in the diagnosed state.
	Command string `json:"command,omitempty"`
	// AcceptCommand is set if the operator can accept the finding.
	AcceptCommand string `json:"accept_command,omitempty"`
	// ErrorID takes the place of Object in an acceptance of this one error of a client.
	ErrorID string `json:"error_id,omitempty"`

	holder       api.HolderID // the client that the leader of the queue has reported, or zero
	followsAlarm bool

	rank int // orders the findings of one kind before their names do
}

// FollowsAlarm reports whether the finding only describes a consequence of an alarm.
func (f *Finding) FollowsAlarm() bool { return f.followsAlarm }

// Load is the depth and the rates of a queue.
type Load struct {
	VHost     string   `json:"vhost"`
	Name      string   `json:"name"`
	Ready     int64    `json:"messages_ready"`
	Unacked   int64    `json:"messages_unacknowledged"`
	Consumers int64    `json:"consumers"`
	In        *float64 `json:"in_rate,omitempty"` // per second; nil without samples
	Out       *float64 `json:"out_rate,omitempty"`
}

// withAdvice returns the finding with its advice and its suggested command. If it has values for textLargestQueues or
// textLargestVHosts, those precede the advice, which may end by introducing the command.
func (f Finding) withAdvice(template, command string) Finding {
	f.Advice, f.AdviceTemplate, f.Command = renderTemplate(template, f.Values), template, command
	if f.Values["largest_vhosts"] != nil {
		f.Advice = renderTemplate(textLargestVHosts, f.Values) + " " + f.Advice
	}
	if f.Values["largest_queues"] != nil {
		f.Advice = renderTemplate(textLargestQueues, f.Values) + " " + f.Advice
	}
	return f
}

// printedPerKindMax is how many findings of one kind Print shows.
const printedPerKindMax = 10

// Print writes the Report for a terminal. printable quotes a text that has control characters.
func (r *Report) Print(w io.Writer, printable func(string) string) {
	defer PrintSpace(w, r.Space, printable)
	defer r.printAccepted(w, printable)
	separator := "" // a finding that is also the headline is printed only once
	headlineIsFinding := len(r.Findings) > 0 && r.Findings[0].Text == r.Headline.Text
	printTolerance := func() {
		if r.Tolerance != nil {
			fmt.Fprintf(w, "%s%s\n", separator, printable(r.Tolerance.Text))
		}
	}
	if headlineIsFinding {
		defer printTolerance()
	} else {
		fmt.Fprintln(w, printable(r.Headline.Text))
		printTolerance()
		separator = "\n"
	}
	total, printed := map[Kind]int{}, map[Kind]int{}
	for _, f := range r.Findings {
		total[f.Kind]++
	}
	for _, f := range r.Findings {
		if printed[f.Kind]++; printed[f.Kind] > printedPerKindMax {
			continue
		}
		location := ""
		if f.VHost != "" {
			location = " (vhost " + printable(f.VHost) + ")"
		}
		fmt.Fprintf(w, "%s%s%s: %s\n  %s\n", separator, strings.ToUpper(string(f.Level)), location, printable(f.Text), printable(f.Advice))
		separator = "\n"
		if f.Command != "" {
			fmt.Fprintf(w, "    %s\n", printable(f.Command))
		}
		if omitted := total[f.Kind] + r.Omitted[f.Kind] - printedPerKindMax; printed[f.Kind] == printedPerKindMax && omitted > 0 {
			fmt.Fprintf(w, "\n... and %d more of the kind %s; use --formatter json or --vhost to see more\n", omitted, f.Kind)
		}
	}
}
