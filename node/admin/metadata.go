// Package admin executes operator requests on the broker: metadata changes, backups, and operations on queues
// and messages. It converts between the types of management and of the broker. It does not know how a request
// arrives.
package admin

import (
	"context"
	"errors"

	"warren/broker"
	capture "warren/broker/admin/backup"
	"warren/broker/compacted"
	"warren/broker/standby"
	"warren/broker/topology"
	"warren/fsm/fork"
	"warren/fsm/meta"
	"warren/fsm/stream"
	"warren/internal/wallclock"
	"warren/management/backup"
	"warren/management/definitions"
	"warren/mq"
	"warren/node/clock"
	"warren/node/settings"
)

// Metadata reads and changes the metadata for operators.
type Metadata struct {
	*topology.Operator
	Broker *broker.Broker
	Links  LinkChecker
	Config func() *settings.Config
	Time   *clock.Clock
}

// Clock implements definitions.Cluster.
func (m Metadata) Clock() wallclock.Reading { return m.Time.LatestMs }

// IsTimeInDoubt implements definitions.Cluster.
func (m Metadata) IsTimeInDoubt() bool { return m.Time.Status().Spread > 0 }

// View returns the latest metadata that this node has applied.
func (m Metadata) View() *meta.View { return m.Broker.View() }

// Current returns metadata that includes every change acknowledged before the call.
func (m Metadata) Current(ctx context.Context) (meta.Current, error) { return m.Broker.Current(ctx) }

// Passwords returns the rules for new passwords.
func (m Metadata) Passwords() *definitions.Passwords { return &m.Config().Passwords }

// Declare creates a queue, exchange or binding on behalf of an operator.
func (m Metadata) Declare(ctx context.Context, operator, vhost string, op mq.Op) error {
	return m.DeclareAs(ctx, operator, vhost, op)
}

// ExpireOldPasswords deletes the hashes of expired old passwords, if this node leads the metadata.
func (m Metadata) ExpireOldPasswords(ctx context.Context) error {
	return m.Broker.Metadata().Decide(ctx, func(c meta.Current) ([]meta.Op, error) {
		return c.View().PruneOldPasswords(m.Time.EarliestMs()), nil
	})
}

// Capture captures the contents of all durable queues, for a backup.
func (m Metadata) Capture(ctx context.Context, partial bool) (backup.Captured, error) {
	r, err := m.Broker.Capture(ctx, partial)
	if e, ok := errors.AsType[*capture.UnavailableError](err); ok {
		return nil, backup.UnavailableError(e.Queues)
	}
	if err != nil {
		return nil, err
	}
	return captured{r, m.Time.LatestMs()}, nil
}

type captured struct {
	*capture.Reader
	atMs int64
}

// Source implements backup.Captured.
func (c captured) Source() backup.Source {
	status := standby.StatusOf(c.View(), c.atMs)
	source := backup.Source{History: standby.History(c.View()), Role: status.Role, Test: status.Test, Stamps: c.Stamps()}
	if status.Role == meta.SiteStandby || status.Test {
		source.PointMs, source.LagMs = status.PointMs, status.Lag.Milliseconds()
	}
	return source
}

// Holds reports for each message of a backup whether it is still in its queue or stream.
func (m Metadata) Holds(ctx context.Context, messages []fork.Message) ([]bool, error) {
	return m.Broker.Holds(ctx, messages)
}

// ListUndone lists some of the messages that an undo has brought back to a queue.
func (m Metadata) ListUndone(ctx context.Context, q *meta.Queue, from mq.Seq) (fork.UndonePage, error) {
	return m.Broker.ListUndone(ctx, q, from)
}

// FindRestoreProblem says which length limit would drop messages if these were restored, or returns "".
func (m Metadata) FindRestoreProblem(ctx context.Context, to *meta.Queue, from uint64, messages []mq.Stored) (string, error) {
	return m.Broker.FindRestoreProblem(ctx, to, from, messages)
}

// RescueStream appends chunks of a backup to a stream.
func (m Metadata) RescueStream(ctx context.Context, to *meta.Queue, from uint64, parts []stream.Part) (int, error) {
	return m.Broker.RescueStream(ctx, to, from, parts)
}

// RestoreMessages imports messages from a backup into a queue.
func (m Metadata) RestoreMessages(ctx context.Context, to *meta.Queue, from uint64, messages []mq.Stored) (int, error) {
	if to.Role == meta.RoleCompacted {
		return m.Broker.RestoreEntries(ctx, compacted.NameOf(to), from, messages)
	}
	return m.Broker.Restore(ctx, to, from, messages)
}

// RestoreStream imports parts of a backup into a stream.
func (m Metadata) RestoreStream(ctx context.Context, to *meta.Queue, from uint64, parts []stream.Part) (int, bool, error) {
	return m.Broker.RestoreStream(ctx, to, from, parts)
}
