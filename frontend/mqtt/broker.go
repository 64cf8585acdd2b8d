package mqtt

import (
	"context"

	"warren/frontend"
	core "warren/mq/mqtt"
)

// Broker is the part of the broker that only MQTT uses. It is safe for concurrent use.
type Broker interface {
	// Connect gives a connection the session of its client id, and takes it from any other connection. s is the
	// result of frontend.Conn.Open. It returns mq.InternalError if the cluster is unavailable, and
	// mq.NotImplemented until all nodes support MQTT.
	Connect(ctx context.Context, s frontend.Session, c core.Connect) (Session, error)
}

// Session is the MQTT-specific state of one connection in the broker.
type Session interface {
	core.Session
}
