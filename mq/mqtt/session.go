package mqtt

import (
	"context"
	"math"
	"strings"
	"time"

	"warren/mq"
)

// Forever is the expiry interval of a session that never expires.
const Forever = math.MaxUint32 * time.Second

// Connect is a connection's request for the session of a client id.
type Connect struct {
	ClientID   string
	CleanStart bool
	// Expiry is how long the session outlives the connection, up to Forever.
	Expiry time.Duration
	// Will is nil if the client has none. The caller has checked that the user may publish it.
	Will *Will
	// Ended asks the connection to close, because it has lost the session. It is called at most once, from any
	// goroutine, and possibly before the request has returned. It must not block.
	Ended func(End)
	// Refusable is set if a PUBREC can tell the client that its message was refused.
	Refusable bool
	// CheckResume, if set, returns an error if the connection could not resume the session's subscriptions. Unless
	// CleanStart is set, the broker calls it before it disturbs the session's client, or changes its user, expiry or will.
	CheckResume func(context.Context) error
}

// Will is a message that the broker publishes when a connection ends abnormally.
type Will struct {
	Content mq.Content
	Delay   time.Duration
}

// End is the reason for which a connection loses its session.
type End uint8

const (
	TakenOver   End = iota + 1 // another connection uses the client id
	Deleted                    // an operator has deleted the session
	Unavailable                // the node has lost contact with the cluster
)

// Disconnect describes the end of a connection. The zero value is an abnormal end.
type Disconnect struct {
	DiscardWill bool
	Expiry      *time.Duration // if set, it replaces Connect.Expiry
	// KeepExpiry restores the expiry and the user that the session had before this connection, which was refused.
	KeepExpiry bool
}

// Session is a connection's ownership of the session of its client id. Calls of Store and Release must
// not overlap each other.
type Session interface {
	// Present reports whether the connection has resumed a session.
	Present() bool
	// Persistent reports whether the session's state is replicated: the session either outlives the connection,
	// or was resumed.
	Persistent() bool
	// Epoch is higher for each later connection with the same client id.
	Epoch() uint64
	// Edit calls change, which declares or binds the session's queue, unless the connection has lost the session.
	// Meanwhile, no other connection gets the session.
	Edit(ctx context.Context, change func(context.Context) error) error
	// Store keeps a QoS 2 message of a persistent session until Release, unless one with that packet id is
	// already stored. The caller has checked that the user may publish it. p.Confirm gets mq.Confirmed,
	// mq.Refused if the client has too many unreleased messages or, with Connect.Refusable, if a queue is full,
	// or mq.Rejected. Store retains p.Content, and blocks as a publish does.
	Store(ctx context.Context, packetID uint16, p *mq.Publish) error
	// Release publishes a stored message once, and frees its packet id. confirm gets mq.Confirmed, mq.Gone if
	// the packet id is unknown, or mq.Rejected if the client must repeat the request on a new connection.
	Release(ctx context.Context, packetID uint16, confirm mq.Confirmer, tag uint64) error
	// Retain starts to retain a message, and does not route it. The caller has checked that the user may publish it.
	// Requests take effect in order. Retain blocks as a publish does, and does not call r.Done if it fails.
	Retain(ctx context.Context, r Retained) error
	// AnnounceClose reports a DISCONNECT at once. If the client reconnects while the connection is still closing,
	// the broker ends the ownership with these values.
	AnnounceClose(Disconnect)
	// Close gives up the session. The connection must call it once, after it has ended its consumers. It does
	// not block.
	Close(Disconnect)
}

// ClientOfQueue is the inverse of SessionQueue and ImportedQueue, for the client ids that they do not shorten.
func ClientOfQueue(name string) (clientID string, ok bool) {
	rest, ok := strings.CutPrefix(name, queuePrefix)
	if !ok || !strings.HasSuffix(rest, sessionSuffix) && !strings.HasSuffix(rest, importedSuffix) {
		return "", false
	}
	return rest[:len(rest)-len(sessionSuffix)], true
}

// SessionInfo describes a session to an operator.
type SessionInfo struct {
	VHost, ClientID string
	User            string // of the last connection; empty for an imported session
	Node            string // the name of the client's node; empty if the client is offline
	Persistent      bool
	HasWill         bool
	Expiry          time.Duration
	Since           time.Time // when the client connected or disconnected; zero for an imported session
	ExpiresAt       time.Time // zero if the client is connected, or the session never expires
}
