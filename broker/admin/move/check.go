package move

import (
	"context"
	"errors"

	"warren/broker/browse"
	"warren/broker/topology/permit"
	"warren/mq"
)

// A move is a basic.get and a basic.publish by the operator, and needs the permissions of both. They are
// checked before each step, and before anything is removed, so a refused message stays where it is.

// Check performs the permission checks of an order that do not depend on its messages.
func (o *Order) Check(ctx context.Context) (*permit.Grant, error) {
	g, err := o.Permit.Check(ctx)
	if err != nil {
		return nil, err
	}
	if err = g.Take(ctx, o.Queue); err == nil && o.Queue.IsStream() {
		err = o.Queue.StreamUnsupportedError(mq.NotImplemented, "basic.get")
	}
	if err != nil || o.Delete {
		return g, err
	}
	// Exchange is "" for a move to a queue.
	if o.To.OwnKey {
		err = g.PublishTo(o.To.Exchange)
	} else {
		err = g.Publish(o.To.Exchange, o.To.Key, nil)
	}
	var refusal *mq.Error
	switch {
	case errors.As(err, &refusal) && refusal.Code == mq.NotFound:
		err = mq.Errorf(mq.PreconditionFailed, "there is no exchange '%s' in vhost '%s' to move messages to", o.To.Exchange, o.Queue.VHost)
	case err == nil && o.To.Queue != "" && g.View().Queue(o.Queue.VHost, o.To.Queue) == nil:
		err = mq.Errorf(mq.PreconditionFailed, "there is no queue '%s' in vhost '%s' to move messages to", o.To.Queue, o.Queue.VHost)
	}
	return g, err
}

// checkMessage returns an error if the operator could not publish m to its destination.
func (o *Order) checkMessage(g *permit.Grant, m *browse.Message, to *browse.Destination) error {
	if to.Returns && !m.DeadLetter { // a publisher may have written x-death, with any exchange and key
		if err := g.Label(browse.ReturnsWith(m.Content, to.Queue)); err != nil {
			return err
		}
	}
	switch {
	case to.Returns && !o.Copy:
		// The operator chooses neither the queue nor the key, and no copy is made, so the message's user_id
		// remains valid. Check has verified the permission for the default exchange.
		return nil
	case to.Queue != "":
		return g.Publish("", to.Queue, m.Content)
	case to.OwnKey:
		return g.Publish(to.Exchange, string(m.Content.RoutingKey()), m.Content)
	}
	return g.Publish(to.Exchange, to.Key, m.Content)
}

// filterPermitted returns the messages of a batch that may be moved now, and reports the others to onSkip. An error
// ends the order.
func (o *Order) filterPermitted(ctx context.Context, b *batch, onSkip func(count uint64, why string)) (seqs []mq.Seq, err error) {
	var g *permit.Grant
	if o.Permit != nil {
		if g, err = o.Check(ctx); err != nil {
			return nil, err
		}
	}
	for _, m := range b.messages {
		if o.checksMessages() {
			if err := o.checkMessage(g, m, &b.to); err != nil {
				onSkip(1, errorText(err))
				continue
			}
		}
		seqs = append(seqs, m.Seq)
	}
	return seqs, nil
}

func (o *Order) checksMessages() bool {
	return o.Permit != nil && !o.Permit.Unrestricted() && !o.Delete
}

func errorText(err error) string {
	if mqErr := (*mq.Error)(nil); errors.As(err, &mqErr) {
		return mqErr.Text
	}
	return err.Error()
}
