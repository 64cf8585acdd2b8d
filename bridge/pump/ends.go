package pump

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync"

	"warren/amqp/client"
	"warren/bridge"
	"warren/bridge/uri"
	"warren/mq"
)

// Ends are the two connections of a link.
type Ends struct {
	Source, Destination       *client.Conn
	SourceURI, DestinationURI uri.URI

	sources []uri.URI // the URIs from which SourceURI was chosen
	cancel  context.CancelFunc
}

// Connect dials both ends. The caller must close them. They outlive ctx, so that Run can stop gracefully.
func Connect(ctx context.Context, h bridge.Host, source, destination []uri.URI) (_ *Ends, err error) {
	connCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, cancel)()
	e := &Ends{sources: source, cancel: cancel}
	if e.Destination, e.DestinationURI, err = h.Dial(connCtx, destination); err != nil {
		e.Close()
		return nil, fmt.Errorf("cannot connect to the destination: %w", err)
	}
	if e.Source, e.SourceURI, err = h.Dial(connCtx, source); err != nil {
		e.Close()
		return nil, fmt.Errorf("cannot connect to the source: %w", err)
	}
	return e, nil
}

// Close closes both connections.
func (e *Ends) Close() {
	var wg sync.WaitGroup
	for _, c := range []*client.Conn{e.Source, e.Destination} {
		if c != nil {
			wg.Go(c.Close)
		}
	}
	wg.Wait()
	if e.cancel != nil {
		e.cancel()
	}
}

// Change applies operations on a temporary channel, and returns the reply to the last one.
func Change(ctx context.Context, c *client.Conn, ops ...mq.Op) (reply mq.Reply, err error) {
	ch, err := c.Channel(ctx)
	if err != nil {
		return reply, err
	}
	for _, op := range ops {
		if reply, err = ch.Change(ctx, op); err != nil {
			return reply, err // a refusal closes the channel
		}
	}
	return reply, ch.Close(ctx)
}

// EnsureQueue declares a durable queue unless it exists. An existing queue may have other arguments.
func EnsureQueue(ctx context.Context, c *client.Conn, name string, args mq.Table) (mq.Reply, error) {
	reply, err := Change(ctx, c, mq.QueueDeclare{Name: name, Passive: true})
	if IsAbsent(err) {
		return Change(ctx, c, mq.QueueDeclare{Name: name, Durable: true, Args: args})
	}
	return reply, err
}

// IsAbsent reports whether err means that a queue or an exchange does not exist. RabbitMQ also responds with
// 404 for a queue that is only unavailable, and still has its messages.
func IsAbsent(err error) bool {
	refusal, ok := errors.AsType[*mq.Error](err)
	return ok && refusal.Code == mq.NotFound && !unavailablePattern.MatchString(refusal.Text)
}

// unavailablePattern matches RabbitMQ's error texts for a queue that exists but is unavailable. It matches
// only the beginning, because RabbitMQ truncates texts that contain long names.
var unavailablePattern = regexp.MustCompile(`^(home node |failed to perform operation |queue ')`)

// HasCode reports whether err is a peer's refusal with the given code.
func HasCode(err error, code mq.Code) bool {
	refusal, ok := errors.AsType[*mq.Error](err)
	return ok && refusal.Code == code
}
