package migration

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"warren/bridge"
	"warren/bridge/migration/rounds"
	"warren/fsm/meta"
	"warren/management/api"
)

// The state of a migration is in parameters of an internal component, which operators can neither read nor
// export. A parameter's name determines its kind.
const (
	component = string(bridge.Migration)

	stateName      = "migration" // a state; package topology refuses to delete its vhost
	queuePrefix    = "queue-"    // a queueRecord, in the queue's vhost; package shard then suspends its expiry
	excludedPrefix = "excluded-" // marks an excluded queue that RabbitMQ has, in its vhost; package shard then suspends its expiry
	riskPrefix     = "risk-"     // the acceptedRisks of a queue, in its vhost
	linkPrefix     = "link-"     // a pausedLink
	startedPrefix  = "started-"  // marks a shovel that the migration has set in this cluster, in its vhost
	seenPrefix     = "seen-"     // digests of the definitions that have been imported
	knownPrefix    = "known-"    // digests of the identities of all definitions that RabbitMQ has had
)

// state is the record of the migration itself.
type state struct {
	ID     string              `json:"id"`
	Source api.MigrationSource `json:"source"`
	// OwnUsers existed only in this cluster at the start. They are not exported to RabbitMQ.
	OwnUsers []string `json:"own_users,omitempty"`
	// CopiesStreams is set if streams get links. It is fixed at the start, because a later copy would append old
	// messages to a stream that applications already use.
	CopiesStreams bool `json:"copies_streams,omitempty"`
	// MayHaveCompressedBatches is set if RabbitMQ may have served the stream protocol at the start. The batches
	// remain if the operator disables that protocol later.
	MayHaveCompressedBatches bool `json:"may_have_compressed_batches,omitempty"`
	// StopToken, if set, asks all links to stop gracefully. Each link reports the value once it has stopped.
	StopToken string `json:"stop,omitempty"`
	// Finished is set once the links have stopped permanently and the paused links are being started.
	Finished bool `json:"finished,omitempty"`
	// Left describes what RabbitMQ still had when Finished was set.
	Left string `json:"left,omitempty"`

	stored *meta.Parameter
}

// stateOf returns the migration, or nil if there is none.
func stateOf(v *meta.View) *state {
	for p := range v.Parameters(component) {
		if st := (&state{stored: p}); p.Name == stateName && json.Unmarshal([]byte(p.Value), st) == nil {
			return st
		}
	}
	return nil
}

// reload returns the state of the same migration in another View, or nil if that migration has ended.
func (st *state) reload(v *meta.View) *state {
	p := v.Parameter(st.stored.VHost, component, stateName)
	if p == st.stored {
		return st
	}
	if latest := (&state{stored: p}); p != nil && json.Unmarshal([]byte(p.Value), latest) == nil && latest.ID == st.ID {
		return latest
	}
	return nil
}

// objectKey identifies a queue or an exchange.
type objectKey struct{ vhost, name string }

func (k objectKey) String() string {
	return fmt.Sprintf("queue '%s' in vhost '%s'", k.name, k.vhost)
}

// path returns the end of the queue's path in the management API.
func (k objectKey) path() string { return url.PathEscape(k.vhost) + "/" + url.PathEscape(k.name) }

func (k objectKey) compare(other objectKey) int {
	return cmp.Or(cmp.Compare(k.vhost, other.vhost), cmp.Compare(k.name, other.name))
}

// queueRecord is the stored record of a queue that has a link. Side names the broker to which the link moves
// the queue's messages.
type queueRecord struct {
	Queue string `json:"queue"`
	Side  string `json:"side"`
	// Returning keeps Side at RabbitMQ after "warren migrate back", until the consumers have moved there.
	Returning bool `json:"returning,omitempty"`
	// RouteGaps names a part of the queue's dead-letter route that each broker lacked at the last poll.
	RouteGaps routeGaps `json:"lacks,omitzero"`
	// Shovel names a RabbitMQ shovel that read the queue at the last poll, and that needs each message's
	// original exchange.
	Shovel string `json:"shovel,omitempty"`
	// Stream is set if the link copies a stream. Side is then always this cluster.
	Stream bool `json:"stream,omitempty"`

	// The records of earlier releases lack the remaining fields until the next poll. Without them a link at worst
	// waits, or moves a retry queue's messages.

	// KeepsDeadLetters is set if, at the last poll, all of RabbitMQ's dead letters of a quorum queue were routed to
	// queues that keep them.
	KeepsDeadLetters bool `json:"keeps_dead_letters,omitempty"`
	// Independent is set if the queue is not a retry queue, because it has had consumers or the operator has
	// given it its own side.
	Independent bool `json:"independent,omitempty"`
	// Follows names a work queue of a retry queue. Split is set while its work queues are on different sides.
	Follows string `json:"follows,omitempty"`
	Split   bool   `json:"split,omitempty"`
	// Loop is the same for a retry queue and its work queues, and empty for other queues.
	Loop string `json:"loop,omitempty"`

	stored *meta.Parameter
}

func (r queueRecord) objectKey() objectKey { return objectKey{r.stored.VHost, r.Queue} }

func (r queueRecord) direction() rounds.Direction {
	if r.Side == api.SideWarren {
		return rounds.Inward
	}
	return rounds.Outward
}

// obstacle returns why no message may move in a direction, or nil.
func (r queueRecord) obstacle(direction rounds.Direction) error {
	if direction == rounds.Outward && r.Shovel != "" {
		return fmt.Errorf("RabbitMQ's shovel '%s' needs each message's exchange, which a move does not keep: "+
			"set its dest-exchange or dest-queue, or switch the queue before you delete the shovel", r.Shovel)
	}
	return r.RouteGaps.obstacle(direction)
}

// newRecord returns the record of a queue that has none stored yet.
func newRecord(key objectKey) queueRecord {
	return queueRecord{Queue: key.name, Side: api.SideRabbitMQ, stored: &meta.Parameter{VHost: key.vhost, Name: queuePrefix + shortName(key.name)}}
}

func parseRecord(p *meta.Parameter) (r queueRecord, ok bool) {
	r.stored = p
	ok = p != nil && json.Unmarshal([]byte(p.Value), &r) == nil
	return r, ok
}

func recordOf(v *meta.View, key objectKey) (queueRecord, bool) {
	return parseRecord(v.Parameter(key.vhost, component, queuePrefix+shortName(key.name)))
}

// recordsOf returns the records of all queues, ordered by vhost and name.
func recordsOf(v *meta.View) (all []queueRecord) {
	for _, p := range parametersWithPrefix(v, queuePrefix) {
		if r, ok := parseRecord(p); ok {
			all = append(all, r)
		}
	}
	slices.SortFunc(all, func(a, b queueRecord) int { return a.objectKey().compare(b.objectKey()) })
	return all
}

func parametersWithPrefix(v *meta.View, prefix string) (all []*meta.Parameter) {
	for p := range v.Parameters(component) {
		if strings.HasPrefix(p.Name, prefix) {
			all = append(all, p)
		}
	}
	return all
}

func newParameter(vhost, name string, value any) meta.Parameter {
	text, _ := json.Marshal(value) // cannot fail: the records contain only JSON types
	return meta.Parameter{VHost: vhost, Component: component, Name: name, Value: string(text)}
}

// swapOp returns an operation that sets a parameter to value, unless the parameter has changed since old was
// read. A nil value removes the parameter.
func swapOp(old *meta.Parameter, value any) meta.ParameterSwap {
	op := meta.ParameterSwap{Parameter: newParameter(old.VHost, old.Name, value), Expected: old.Value}
	if value == nil {
		op.Value = ""
	}
	return op
}

// shortName returns a hash of name, for use within another name that must fit into 255 bytes.
func shortName(name string) string {
	sum := sha256.Sum256([]byte(name))
	return hex.EncodeToString(sum[:12])
}
