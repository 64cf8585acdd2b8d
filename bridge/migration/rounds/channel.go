package rounds

import (
	"context"
	"math"
	"time"

	"warren/amqp/client"
	"warren/mq"
)

// closeTimeout limits the wait for an orderly close.
const closeTimeout = time.Second

// Channel is the only channel of a connection. Methods without a comment are those of client.Channel.
type Channel interface {
	Change(context.Context, mq.Op) (mq.Reply, error)
	Consume(ctx context.Context, tag string, spec mq.ConsumeSpec) error
	Cancel(context.Context) error
	Ack(tag uint64, multiple bool)
	Requeue(tag uint64, multiple bool)
	SelectTx(context.Context) error
	Commit(context.Context) error
	SelectConfirms(context.Context) error
	Publish(context.Context, client.Publishing) (uint64, error)
	RequestIdentities(context.Context) error
	Deduplicate(ctx context.Context, window, epoch uint64, keys uint32) error

	// Extended reports whether the broker is Warren.
	Extended() bool
	// Share returns the result of client.Conn.Share for the connection.
	Share() int
	// Receive returns the deliveries and confirms that have arrived. If there are none, it waits
	// for at most wait. It may return both items and an error.
	Receive(ctx context.Context, wait time.Duration) ([]client.Delivery, []client.Confirm, error)
	// Disconnect closes the connection.
	Disconnect()
}

// Open returns a Channel that owns conn.
func Open(ctx context.Context, conn *client.Conn) (Channel, error) {
	ch, err := conn.Channel(ctx)
	if err != nil {
		conn.Close()
		return nil, err
	}
	// The manifests that a session waits for arrive behind other deliveries, so the connection's reader must
	// never pause. The prefetch count limits the deliveries, and those that exceed the connection's memory
	// window are spooled to disk.
	conn.ReadAhead()
	return &connChannel{ch, conn}, nil
}

type connChannel struct {
	*client.Channel
	conn *client.Conn
}

func (c *connChannel) Extended() bool { return c.conn.Extended() }

func (c *connChannel) Share() int { return c.conn.Share() }

func (c *connChannel) Receive(ctx context.Context, wait time.Duration) ([]client.Delivery, []client.Confirm, error) {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	var err error
	select {
	case <-c.Deliveries.Ready():
	case <-c.Confirms.Ready():
	case <-timer.C:
	case <-c.Done():
		err = c.Err()
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	return c.Deliveries.Take(math.MaxInt), c.Confirms.Take(math.MaxInt), err
}

func (c *connChannel) Disconnect() {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = c.Close(ctx) // a failure is harmless: the next session may just have to retry
	c.conn.Close()
}
