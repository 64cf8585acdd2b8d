package pump

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync"
	"time"

	"warren/amqp/client"
	"warren/bridge"
	"warren/bridge/uri"
	"warren/mq"
	"warren/mq/amqp10"
)

// attachTimeout limits the wait for a server to attach an AMQP 1.0 link.
const attachTimeout = 30 * time.Second

// Endpoint describes how to reach one end of a link.
type Endpoint struct {
	URIs []uri.URI

	// The other fields are for AMQP 1.0, which Terminus.Address selects.
	Terminus    client.Terminus
	ContainerID string
	Overrides   amqp10.Overrides // of a destination
}

// Ends are the two connections of a link.
type Ends struct {
	Source, Destination       *client.Conn // nil for an end that speaks AMQP 1.0
	SourceURI, DestinationURI uri.URI

	receiver *client.Receiver // replaces Source
	sender   *client.Sender   // replaces Destination
	sessions []*client.Session
	sources  []uri.URI // the URIs from which SourceURI was chosen
	cancel   context.CancelFunc
}

// Connect dials both ends. The caller must close them. They outlive ctx, so that Run can stop gracefully.
func Connect(ctx context.Context, h bridge.Host, source, destination Endpoint) (*Ends, error) {
	connCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, cancel)()
	e := &Ends{sources: source.URIs, cancel: cancel}
	if err := e.connectDestination(connCtx, h, destination); err != nil {
		e.Close()
		return nil, fmt.Errorf("cannot connect to the destination: %w", err)
	}
	if err := e.connectSource(connCtx, h, source); err != nil {
		e.Close()
		return nil, fmt.Errorf("cannot connect to the source: %w", err)
	}
	return e, nil
}

func (e *Ends) connectSource(ctx context.Context, h bridge.Host, at Endpoint) (err error) {
	if at.Terminus.Address == "" {
		e.Source, e.SourceURI, err = h.Dial(ctx, at.URIs)
		return err
	}
	e.SourceURI, err = e.openSession(ctx, h, at, func(ctx context.Context, s *client.Session) (err error) {
		e.receiver, err = s.AttachReceiver(ctx, at.Terminus)
		return err
	})
	return err
}

func (e *Ends) connectDestination(ctx context.Context, h bridge.Host, at Endpoint) (err error) {
	if at.Terminus.Address == "" {
		e.Destination, e.DestinationURI, err = h.Dial(ctx, at.URIs)
		return err
	}
	e.DestinationURI, err = e.openSession(ctx, h, at, func(ctx context.Context, s *client.Session) (err error) {
		e.sender, err = s.AttachSender(ctx, at.Terminus, at.Overrides)
		return err
	})
	return err
}

// openSession dials an AMQP 1.0 end, and calls attach. It returns the URI that it used.
func (e *Ends) openSession(ctx context.Context, h bridge.Host, at Endpoint, attach func(context.Context, *client.Session) error) (uri.URI, error) {
	s, usedURI, err := h.DialAMQP10(ctx, at.URIs, at.ContainerID)
	if err != nil {
		return usedURI, err
	}
	e.sessions = append(e.sessions, s)
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	if err := attach(ctx, s); err != nil {
		return usedURI, fmt.Errorf("attaching to %q at %s: %w", at.Terminus.Address, usedURI, err)
	}
	return usedURI, nil
}

// connection is what the pump needs of the source's connection, whatever its protocol.
type connection interface {
	Server() mq.Table
	MemoryLimit() int64
	Err() error
}

func (e *Ends) sourceConnection() connection {
	if e.receiver != nil {
		return e.receiver.Session()
	}
	return e.Source
}

// DestinationIsWarren reports whether the destination is a Warren cluster of the given name.
func (e *Ends) DestinationIsWarren(clusterName string) bool {
	if e.Destination != nil {
		return e.Destination.Extended() && e.Destination.ClusterName() == clusterName
	}
	server := e.sessions[0].Server() // the destination connects first
	name, _ := server.String("cluster_name")
	version, _ := server.String("warren_version")
	return version != "" && name == clusterName
}

// isExtended reports whether an end has Warren's extension for links. c is nil for AMQP 1.0.
func isExtended(c *client.Conn) bool { return c != nil && c.Extended() }

// Close closes both connections.
func (e *Ends) Close() {
	var wg sync.WaitGroup
	for _, c := range []*client.Conn{e.Source, e.Destination} {
		if c != nil {
			wg.Go(c.Close)
		}
	}
	for _, s := range e.sessions {
		wg.Go(s.Close)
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
