package address

import (
	"context"
	"errors"
	"strings"

	"warren/frontend"
	"warren/mq"
)

// TemporaryQueue is the capability of a dynamic queue.
const TemporaryQueue = "temporary-queue"

// Terminus holds the fields of a source or a target that select its node.
type Terminus struct {
	Address string
	Durable bool // a queue that the address declares is durable
	Dynamic bool
	// OtherKind means that the terminus has capabilities, and TemporaryQueue is not among them.
	OtherKind bool
	Topic     bool // see CheckTopic
}

// Node is the queue or the exchange at the broker's end of a link.
type Node struct {
	Queue   string // empty if the target is not a single queue
	Address string // for the answering attach
	// Temporary means that the queue was created for the link, and ends with it.
	Temporary bool
	// Route is where the messages for a target go.
	Route Address
}

// Resolver finds and creates the nodes of one connection's links. Its methods may block.
type Resolver struct {
	Session  frontend.Session
	PermitV1 bool
}

func (r Resolver) parse(t Terminus) (Address, error) {
	a, err := Parse(t.Address, r.PermitV1)
	if err == nil && t.Topic {
		err = CheckTopic(t.Address)
	}
	return a, err
}

// Source returns the queue from which a link consumes. The caller must pass the result to Release. Starting the
// consumer checks that the queue exists and that the user may read it.
func (r Resolver) Source(ctx context.Context, t Terminus) (Node, error) {
	if t.Dynamic {
		return r.createDynamic(ctx, t)
	}
	a, err := r.parse(t)
	switch {
	case err != nil:
		return Node{}, err
	case a.IsQueue():
		if err := r.checkAccess(ctx, a); err != nil {
			return Node{}, err
		}
		return Node{Queue: a.Key, Address: t.Address}, r.declareIfMissing(ctx, a, t.Durable)
	case a.Exchange == "" || strings.HasPrefix(t.Address, exchangePrefix):
		return Node{}, invalid(t.Address, "a source must be a queue; use /queues/QUEUE")
	}
	declared, err := r.Session.Change(ctx, mq.QueueDeclare{Exclusive: true})
	if err != nil {
		return Node{}, err
	}
	n := Node{Queue: declared.Queue, Address: t.Address, Temporary: true}
	_, err = r.Session.Change(ctx, mq.QueueBind{Queue: n.Queue, Exchange: a.Exchange, RoutingKey: a.Key})
	return r.releaseOnError(ctx, n, err)
}

// Target returns the node to which a link publishes, if the user may do so. The caller must pass the result to
// Release. Session.WatchQueue checks that a queue exists.
func (r Resolver) Target(ctx context.Context, t Terminus) (Node, error) {
	if t.Dynamic {
		if err := r.Session.CheckTarget(ctx, ""); err != nil {
			return Node{}, err
		}
		return r.createDynamic(ctx, t)
	}
	a, err := r.parse(t)
	if err == nil {
		err = r.Session.CheckTarget(ctx, a.Exchange)
	}
	if err != nil {
		return Node{}, err
	}
	n := Node{Address: t.Address, Route: a}
	if a.IsQueue() {
		n.Queue = a.Key
	}
	return n, r.declareIfMissing(ctx, a, t.Durable)
}

// Release deletes the queue of a temporary node. If that fails, the queue ends with the connection.
func (r Resolver) Release(ctx context.Context, n Node) error {
	if !n.Temporary {
		return nil
	}
	_, err := r.Session.Change(ctx, mq.QueueDelete{Name: n.Queue})
	return err
}

func (r Resolver) releaseOnError(ctx context.Context, n Node, err error) (Node, error) {
	if err == nil {
		return n, nil
	}
	_ = r.Release(ctx, n) // the client needs the first error
	return Node{}, err
}

func (r Resolver) createDynamic(ctx context.Context, t Terminus) (Node, error) {
	switch {
	case t.Address != "":
		return Node{}, invalid(t.Address, "a dynamic terminus must not have an address")
	case t.OtherKind:
		return Node{}, mq.Errorf(mq.NotImplemented, "only queues can be dynamic; ask for the capability '%s', or for none", TemporaryQueue)
	}
	declared, err := r.Session.Change(ctx, mq.QueueDeclare{Exclusive: true, Dynamic: true})
	if err != nil {
		return Node{}, err
	}
	return Node{Queue: declared.Queue, Address: OfQueue(declared.Queue), Temporary: true, Route: Address{Key: declared.Queue}}, nil
}

// checkAccess refuses a user without any permission for a queue that the address declares. The later refusals
// depend on whether the queue exists, which that user must not learn.
func (r Resolver) checkAccess(ctx context.Context, a Address) error {
	if !a.declares {
		return nil
	}
	_, err := r.Session.InspectQueue(ctx, a.Key)
	if e, ok := errors.AsType[*mq.Error](err); ok && e.Code == mq.AccessRefused {
		return err
	}
	return nil
}

// declareIfMissing creates the queue of an address that declares it. An existing queue is used as it is, whatever
// its properties, and needs no permission to configure it.
func (r Resolver) declareIfMissing(ctx context.Context, a Address, durable bool) error {
	if !a.declares {
		return nil
	}
	if exists, err := r.exists(ctx, a.Key); exists || err != nil {
		return err
	}
	_, err := r.Session.Change(ctx, mq.QueueDeclare{Name: a.Key, Durable: durable})
	if err != nil {
		if exists, _ := r.exists(ctx, a.Key); exists { // another client has declared it, with other properties
			return nil
		}
	}
	return err
}

func (r Resolver) exists(ctx context.Context, queue string) (bool, error) {
	stop, err := r.Session.WatchQueue(ctx, queue, func() {})
	if err == nil {
		stop()
	} else if e, ok := errors.AsType[*mq.Error](err); ok && e.Code == mq.NotFound {
		return false, nil
	}
	return err == nil, err
}
