package mqtt

import (
	"context"

	"warren/frontend"
	"warren/mq"
	core "warren/mq/mqtt"
)

// Broker is the part of the broker that only MQTT uses. It is safe for concurrent use.
type Broker interface {
	// Connect gives a connection the session of its client id, and takes it from any other connection. s is the
	// result of frontend.Conn.Open. It returns mq.InternalError if the cluster is unavailable, and
	// mq.NotImplemented until all nodes support MQTT.
	Connect(ctx context.Context, s frontend.Session, c core.Connect) (Session, error)
	// OpenQueues returns the queues of a client's persistent and shared subscriptions. It does not block.
	OpenQueues(s frontend.Session, clientID, exchange string, keys core.KeyFormat) Queues
}

// Queues manages the queues of one client's subscriptions. Load and the checks do not need the client's session.
type Queues interface {
	core.Queues
	// CheckQueue returns an error unless the user could consume from a queue now, after declaring it if it is missing.
	CheckQueue(ctx context.Context, name string) error
}

// Session is the MQTT-specific state of one connection in the broker.
type Session interface {
	core.Session
	// OpenSubscriber returns the subscriber of a transient session. It does not block.
	OpenSubscriber(spec core.SubscriberSpec) core.Subscriber
	// ReadRetained returns up to limit retained messages that match a filter, in the order of their topics,
	// beginning at the topic from. The next page begins at next, which is empty after the last page. It checks no
	// permission, and may be called concurrently.
	ReadRetained(ctx context.Context, filter, from string, limit int) (page []mq.Content, next string, err error)
}
