// Package timeline answers what has happened in a cluster, and where a message went. It merges, filters and words the
// events and records that package node/history keeps. The web UI, the HTTP API and `warren ctl` all show its results.
package timeline

import (
	"context"
	"time"

	"warren/fsm/meta"
	"warren/internal/wallclock"
	"warren/management/api"
	"warren/management/diagnosis"
	"warren/mq"
)

// Retention is how long events and records are kept.
const Retention = 7 * 24 * time.Hour

// Kind is the type of an Event.
type Kind string

// The kinds of events.
const (
	Node         Kind = "node"
	Outage       Kind = "outage"
	Alarm        Kind = "alarm"
	Finding      Kind = "finding"
	Consumers    Kind = "consumers"
	Dropped      Kind = "dropped"
	QueueDeleted Kind = "queue_deleted"
	Erased       Kind = "erased"
	Change       Kind = "change"
	ClientError  Kind = "client_error" // its reasons are those of diagnosis.ClientError
	// Omitted marks a period from which events are missing. Its Reason is their Kind, Records or RefusedRecords.
	Omitted Kind = "omitted"
)

// Kinds returns the kinds that a Query can select.
func Kinds() []Kind {
	return []Kind{Node, Outage, Alarm, Finding, Consumers, Dropped, QueueDeleted, Erased, Change, ClientError}
}

// Reasons of events, besides the kinds of findings, the actions of changes and the reasons of package loss.
const (
	Started     = "started"
	Recovered   = "started_after_crash"
	Damaged     = "history_damaged"
	Stopped     = "stopped"
	Unreachable = "unreachable"
	NoMajority  = "no_majority"
	NoLeader    = "no_leader"
	AllDown     = "all_down"
	Command     = "command"
	Request     = "request"
	Records     = "records"

	RefusedRecords = "refused_records"

	TrashGaveWay        = "trash_gave_way"
	AcknowledgedGaveWay = "acknowledged_gave_way"
	TooManyDeletions    = "too_many_deletions"
)

// Reasons why a Message was not published.
const (
	NoExchange     = "no_exchange"
	Forbidden      = "forbidden"
	InvalidMessage = "invalid"
	NoSpace        = "no_space"
	ChannelClosed  = "channel_closed"
)

// State tells whether an Event is over.
type State string

// The values of State.
const (
	Ended   State = "ended"
	Ongoing State = "ongoing"
	// EndUnknown means that the node that watched the event has stopped doing so. It lasted at least until its EndMs.
	EndUnknown State = "end_unknown"
)

// Subject is what an Event is about.
type Subject struct {
	Kind       Kind   `json:"kind"`
	Reason     string `json:"reason"`
	VHost      string `json:"vhost,omitempty"`
	ObjectType string `json:"object_type,omitempty"`
	Object     string `json:"object,omitempty"`
}

// Facts are the part of an Event that operators see.
type Facts struct {
	Subject
	Level   diagnosis.Level `json:"level"`
	BeginMs int64           `json:"begin"`
	EndMs   int64           `json:"end"`
	State   State           `json:"state"`
	Count   uint64          `json:"count,omitempty"`
	// Unrecorded is the part of Count for which no record of a message exists.
	Unrecorded uint64 `json:"unrecorded,omitempty"`
	Detail     string `json:"detail,omitempty"`
	User       string `json:"user,omitempty"`
	Address    string `json:"address,omitempty"`
	Via        string `json:"via,omitempty"`
	Action     string `json:"action,omitempty"` // what a client tried
}

// Event is an occurrence, or a series of them, as one node has observed it. Its JSON is stored on disk and sent to
// other nodes. It is immutable once it is stored.
type Event struct {
	Facts
	ID       uint64 `json:"id"`
	Revision uint64 `json:"revision"` // the highest replaces the others with the same ID
	NodeID   string `json:"node_id"`
	Node     string `json:"node"`
	// VHostVersion hides the event from the users of a later vhost with the same name.
	VHostVersion uint64            `json:"vhost_version,omitempty"`
	Temporary    bool              `json:"temporary,omitempty"` // it concerns an exclusive or auto-delete queue
	Private      bool              `json:"private,omitempty"`   // see diagnosis.Summary
	Phrase       *diagnosis.Phrase `json:"phrase,omitempty"`    // of a finding

	IsRefusal bool     `json:"refusal,omitempty"` // the list of refusals has this error
	Downtime  Downtime `json:"downtime,omitzero"` // before the start of a node

	// These concern lost messages.
	Verdict     Verdict `json:"verdict,omitzero"`
	IsRecurring bool    `json:"recurring,omitempty"` // the object had been losing messages before this event
	IsNamed     bool    `json:"named,omitempty"`     // the temporary queue is neither exclusive nor server-named
	ByExpiry    bool    `json:"by_expiry,omitempty"` // they have ended with a queue that was unused for its x-expires period
}

// Verdict is why a loss of messages is an incident. An older version gives its losses a level by other rules, and no Verdict.
type Verdict struct {
	IsHarmful bool `json:"harmful,omitempty"`
	// Key is that of an unroutable message which was meant for a queue.
	Key string `json:"key,omitempty"`
}

// Downtime is a period in which a node had no process.
type Downtime struct {
	SinceMs int64 `json:"since"`
	UntilMs int64 `json:"until"`
}

// ClusterClass is the class of the events about nodes, outages and alarms.
const ClusterClass = "cluster"

// Class returns the name of the events with which e competes for space.
func (e *Event) Class() string {
	switch {
	case e.Kind == Node, e.Kind == Outage, e.Kind == Alarm:
		return ClusterClass
	case e.IsOfStranger(): // any client that reaches a port can cause these
		return "unknown_user"
	case e.Verdict.IsHarmful:
		return "harmful_loss"
	case e.Temporary:
		return "temporary"
	case e.IsRecurring:
		return "recurring_loss"
	case e.Kind == Change && !IsOperatorInterface(e.Via):
		return "application"
	}
	return string(e.Kind)
}

// IsOperatorInterface reports whether an mq.Author.Via is that of operators rather than of applications.
func IsOperatorInterface(via string) bool { return via == "ctl" || via == "http" }

// Source is the history that a node keeps.
type Source interface {
	// Events returns the events of all nodes that had not ended at a time, as far as this node has them.
	Events(sinceMs int64) []*Event
	// SearchRecords searches the records of all nodes.
	SearchRecords(context.Context, RecordQuery) RecordResult
}

// RefusedPublish is the objectType with which Messages.MayReadRecord is asked about the refused messages of an exchange.
const RefusedPublish = "publish"

// Messages reads queues with a caller's permissions.
type Messages interface {
	Browse(ctx context.Context, caller api.Caller, q *meta.Queue, req api.Browse) (api.Browsed, error)
	// Sift returns some of the queues in which Browse would find nothing. It is fastest if the shortest come first.
	Sift(ctx context.Context, caller api.Caller, queues []*meta.Queue, search string) (ruledOut []mq.QueueID)
	// MayReadRecord returns an mq.Error unless the caller may know of the messages of a
	// queue or an exchange, which need not exist any more.
	MayReadRecord(ctx context.Context, caller api.Caller, vhost, objectType, name, routingKey string) error
}

// Service answers the requests of operators. It is safe for concurrent use.
type Service struct {
	Clock    wallclock.Reading
	Source   Source
	Messages Messages
	Trash    Trash // may be nil
	Status   diagnosis.Status
	// Rank is diagnosis.History.Rank.
	Rank func(ctx context.Context, column string) map[mq.QueueID]float64
}
