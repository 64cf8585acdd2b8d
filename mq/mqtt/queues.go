package mqtt

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"warren/mq"
	"warren/mq/fieldtable"
)

// The parts of queue names. All but sharedSuffix are RabbitMQ's. Shared queues have the same prefix, so that
// permissions and policies for sessions apply to them.
const (
	queuePrefix    = "mqtt-subscription-"
	sessionSuffix  = "qos1"
	importedSuffix = "qos0"
	sharedSuffix   = "-shared"
)

// SessionQueue returns the name of the queue of a persistent session.
func SessionQueue(clientID string) string { return queueName(clientID, sessionSuffix) }

// ImportedQueue returns the name of the queue in which RabbitMQ keeps a session's messages with QoS 0.
func ImportedQueue(clientID string) string { return queueName(clientID, importedSuffix) }

// SharedQueue returns the name of the queue of a subscription to "$share/GROUP/FILTER".
func SharedQueue(filter string) string {
	return queueName(strings.TrimPrefix(filter, sharedPrefix), sharedSuffix)
}

// IsSharedQueue reports whether a name has the form of a result of SharedQueue.
func IsSharedQueue(name string) bool {
	if n := len(name) - hashBytes; n > 0 && !strings.HasSuffix(name, sharedSuffix) && name[n] == '-' {
		name = name[:n]
	}
	return strings.HasPrefix(name, queuePrefix) && strings.HasSuffix(name, sharedSuffix)
}

// SessionOfQueue returns the client ID in a result of SessionQueue or ImportedQueue, or its start if it was shortened.
func SessionOfQueue(name string) (clientID string, ok bool) {
	name, ok = strings.CutPrefix(name, queuePrefix)
	if !ok {
		return "", false
	}
	for _, suffix := range []string{sessionSuffix, importedSuffix} {
		if id, found := strings.CutSuffix(name, suffix); found {
			return id, true
		}
		if id, found := strings.CutSuffix(name[:max(0, len(name)-hashBytes+1)], suffix+"-"); found {
			return id, true
		}
	}
	return "", false
}

// IsShared reports whether a filter names a shared subscription.
func IsShared(filter string) bool { return strings.HasPrefix(filter, sharedPrefix) }

// hashBytes is the length of the hash in a shortened name, with its separator.
const hashBytes = 1 + 2*sha256.Size

// queueName shortens an id that does not fit, or has line breaks, which queue names cannot have. The hash follows
// the suffix, so that no other id has the same name.
func queueName(id, suffix string) string {
	room := fieldtable.ShortStringMax - len(queuePrefix) - len(suffix)
	lineBreak := strings.IndexAny(id, "\r\n")
	if len(id) <= room && lineBreak < 0 {
		return queuePrefix + id + suffix
	}
	kept := id[:min(len(id), room-hashBytes)]
	if lineBreak >= 0 {
		kept = kept[:min(len(kept), lineBreak)]
	}
	hash := sha256.Sum256([]byte(id))
	return queuePrefix + strings.ToValidUTF8(kept, "") + suffix + "-" + hex.EncodeToString(hash[:])
}

// ErrAlarm means that Queues.Enqueue had no effect, because of a memory or disk alarm.
var ErrAlarm = mq.Errorf(mq.ResourceError, "the session's queue takes no retained messages during a memory or disk alarm; subscribe again later")

// Stored is what the metadata hold for a persistent session.
type Stored struct {
	Subscriptions []Subscription
	HasQueue      bool // SessionQueue exists
	HasImported   bool // ImportedQueue exists
	// KeyOnly holds the filters that are derived from a binding key, as those imported from RabbitMQ are. Any of
	// their slashes may have been a dot.
	KeyOnly map[string]bool
}

// Queues manages the queues and bindings of one client's subscriptions. The connection makes one call at a time.
// Calls that change the session's own queues must run in Session.Edit.
type Queues interface {
	// Load returns the state of a persistent session. It changes nothing, and checks no permission.
	Load(ctx context.Context) (Stored, error)
	// Adopt moves the bindings of the imported queue to the session's queue. It deletes the imported queue if it
	// is empty.
	Adopt(ctx context.Context) error
	// CheckSubscribe returns an error unless the user may subscribe to a filter.
	CheckSubscribe(ctx context.Context, filter string) error
	// CheckReceive returns an error unless the user may receive the messages of an existing subscription.
	CheckReceive(ctx context.Context, filter string) error
	// Declare creates the session's queue, unless it exists.
	Declare(ctx context.Context) error
	// Store changes the subscriptions of a persistent session, by filter. A nil value removes one. Each change is
	// atomic, so a replaced subscription misses no message.
	Store(ctx context.Context, changes map[string]*Subscription) error
	// Enqueue appends messages to the session's queue, and waits for their commit. It returns mq.ResourceError if
	// the queue is full, and ErrAlarm during an alarm.
	Enqueue(ctx context.Context, messages []Message) error
	// Join ensures that a shared subscription has its queue and binding. It calls consume to start the client's
	// consumer, and again if that fails because the queue was deleted meanwhile.
	Join(ctx context.Context, filter string, consume func(queue string) error) error
	// Leave deletes the queue of a shared subscription, unless it has a consumer or a persistent member.
	Leave(ctx context.Context, filter string) error
}
