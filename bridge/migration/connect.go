package migration

import (
	"context"
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"slices"

	"warren/amqp/client"
	"warren/bridge/dial"
	"warren/bridge/migration/rounds"
	"warren/bridge/pump"
	"warren/mq"
)

// connect connects to the RabbitMQ node that hosts the link's classic queues: the ledger, in which the link
// records its progress (see package rounds), and the migrated queue if that is classic. If no address leads
// to such a node, connect uses any node and returns relayed as true; see rounds.Health.
func (l queueLink) connect(ctx context.Context) (_ *client.Conn, relayed bool, _ error) {
	uris, err := amqpURIs(l.migration.Source, l.key.vhost)
	if err != nil {
		return nil, false, err
	}
	purpose := fmt.Sprintf("link '%s'", l.key.name)
	var lastErr error
	for _, i := range mathrand.Perm(len(uris)) {
		conn, _, err := l.service.Dialer.Dial(ctx, uris[i:i+1], dial.Identity{Name: rounds.Prefix + purpose})
		if err != nil {
			lastErr = err
			continue
		}
		if direct, err := l.isDirectConn(ctx, conn); err != nil {
			lastErr = err
		} else if direct {
			return conn, false, nil
		}
		conn.Close()
	}
	if lastErr != nil { // the unreachable address may belong to the node that hosts both queues, if there is such a node
		if shared, err := l.placement(ctx).areOnSameNode(l.key.name, l.ledgerName()); shared || err != nil {
			return nil, false, lastErr
		}
	}
	conn, err := l.service.dial(ctx, l.migration.Source, l.key.vhost, purpose)
	if err != nil {
		return nil, false, err
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	if err := l.placement(ctx).ensureLedger(changeFunc(ctx, conn)); err != nil {
		conn.Close()
		return nil, false, err
	}
	return conn, true, nil
}

// isDirectConn reports whether conn is connected to the node that hosts the link's classic queues. If it returns
// true, the ledger exists.
func (l queueLink) isDirectConn(ctx context.Context, conn *client.Conn) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*queryTimeout)
	defer cancel()
	if conn.Extended() { // any Warren node will do, because it retries a publish until the queue's leader has it
		return true, l.placement(ctx).ensureLedger(changeFunc(ctx, conn))
	}
	return l.placement(ctx).isOnConnNode(changeFunc(ctx, conn))
}

func changeFunc(ctx context.Context, conn *client.Conn) func(mq.Op) error {
	return func(op mq.Op) error {
		_, err := pump.Change(ctx, conn, op)
		return err
	}
}

// placement locates a link's queues in RabbitMQ.
type placement struct {
	queue, ledger string
	lookUp        func(name string) (location, error)
}

type location struct{ Type, Node string }

func (l queueLink) placement(ctx context.Context) placement {
	remote := l.service.rabbitMQ(l.migration.Source)
	return placement{l.key.name, l.ledgerName(), func(name string) (location, error) {
		return get[location](ctx, remote, "/api/queues/"+objectKey{l.key.vhost, name}.path()+"?disable_stats=true")
	}}
}

// isOnConnNode reports whether the classic queues are on the node of the connection that change uses. A load
// balancer may hide which node that is, so it declares an exclusive probe queue, which RabbitMQ always places
// on the connection's node.
func (p placement) isOnConnNode(change func(mq.Op) error) (bool, error) {
	probe := rounds.Prefix + "probe." + rand.Text()
	if err := change(mq.QueueDeclare{Name: probe, Exclusive: true, Args: mq.Table{{Key: "x-queue-type", Value: "classic"}}}); err != nil {
		return false, err
	}
	local, err := p.areOnSameNode(probe, p.queue)
	if local {
		local, err = p.placeLedger(change, probe)
	}
	if err != nil {
		return false, err
	}
	return local, change(mq.QueueDelete{Name: probe})
}

// ensureLedger declares the ledger unless it exists. An existing ledger may have any arguments.
func (p placement) ensureLedger(change func(mq.Op) error) error {
	err := change(mq.QueueDeclare{Name: p.ledger, Passive: true})
	if pump.IsAbsent(err) {
		return change(rounds.DeclareLedger(p.ledger))
	}
	return err
}

// placeLedger tries to place the ledger on the probe's node, and reports whether it is there.
//
// RabbitMQ's queue leader locator may put a new ledger on any node. Only a misplaced ledger is declared again
// with the argument that overrides the locator, because earlier versions of Warren cannot redeclare a ledger
// that has this argument.
func (p placement) placeLedger(change func(mq.Op) error, probe string) (bool, error) {
	if err := p.ensureLedger(change); err != nil {
		return false, err
	}
	if local, err := p.areOnSameNode(probe, p.ledger); local || err != nil {
		return local, err
	}
	if err := change(mq.QueueDelete{Name: p.ledger, IfUnused: true, IfEmpty: true}); pump.HasCode(err, mq.PreconditionFailed) {
		return false, nil // the ledger is in use or holds a manifest, so it must stay
	} else if err != nil {
		return false, err
	}
	declare := rounds.DeclareLedger(p.ledger)
	declare.Args = append(declare.Args, mq.Field{Key: "x-queue-leader-locator", Value: "client-local"})
	if err := change(declare); pump.HasCode(err, mq.PreconditionFailed) {
		return false, nil // RabbitMQ 3 has no such argument for classic queues
	} else if err != nil {
		return false, err
	}
	return p.areOnSameNode(probe, p.ledger)
}

// areOnSameNode reports whether the classic queues among names are all on the same node.
func (p placement) areOnSameNode(names ...string) (bool, error) {
	var nodes []string
	for _, name := range names {
		q, err := p.lookUp(name)
		if err != nil {
			return false, err
		}
		if q.Type == "classic" {
			nodes = append(nodes, q.Node)
		}
	}
	return len(slices.Compact(nodes)) == 1 && nodes[0] != "", nil
}
