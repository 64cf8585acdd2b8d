package amqp

import (
	"context"

	"warren/amqp/wire"
	"warren/mq"
)

// changeTopology executes a topology change and, if it succeeds, calls onSuccess with the reply.
func (s *slot) changeTopology(op mq.Op, onSuccess func(mq.Reply)) error {
	return s.runAsync(func(ctx context.Context) error {
		r, err := s.changeWithFollowing(ctx, op)
		if err == nil {
			onSuccess(r)
		}
		return err
	})
}

// changeWithFollowing lets the declarations that directly follow in the backlog share the commit of a change. Their frames
// are still handled in their turn, and then only take their replies.
func (s *slot) changeWithFollowing(ctx context.Context, op mq.Op) (r mq.Reply, err error) {
	ch := s.ch
	if len(ch.changedAhead) == 0 && s.isDeclarationNext() {
		ch.changedAhead, err = s.conn.session.ChangeTogether(ctx, func(yield func(mq.Op) bool) {
			if yield(op) {
				s.followingDeclarations(yield)
			}
		})
	}

	switch {
	case err != nil:
		return r, err
	case len(ch.changedAhead) == 0:
		return s.conn.session.Change(ctx, op)
	}

	r, ch.changedAhead = ch.changedAhead[0], ch.changedAhead[1:]
	return r, nil
}

func (s *slot) isDeclarationNext() bool {
	for range s.followingDeclarations {
		return true
	}
	return false
}

// followingDeclarations yields the declarations and bindings in the backlog, up to the first other item.
func (s *slot) followingDeclarations(yield func(mq.Op) bool) {
	for w := range s.backlog.Following {
		if op := declarationIn(w.frame); op == nil || !yield(op) {
			return
		}
	}
}

// declarationIn returns nil for any other frame, and for a binding whose queue depends on the frames before it.
func declarationIn(f wire.Frame) mq.Op {
	class, method, _ := wire.MethodID(f.Payload)
	if f.Type != wire.FrameMethod || !addsRoute(class, method) {
		return nil
	}

	m, err := wire.ParseMethod(f.Payload)
	if err != nil {
		return nil
	}

	switch m := m.(type) {
	case *wire.ExchangeDeclare:
		return exchangeDeclareOp(m)
	case *wire.ExchangeBind:
		return exchangeBindOp(m)
	case *wire.QueueDeclare:
		return queueDeclareOp(m)
	case *wire.QueueBind:
		if name := stripNewlines(m.Queue); name != "" {
			return queueBindOp(m, name, m.RoutingKey)
		}
	}
	return nil
}

// replyUnlessNoWait returns a callback for changeTopology that sends m unless noWait is set.
func (s *slot) replyUnlessNoWait(noWait bool, m wire.Method) func(mq.Reply) {
	return func(mq.Reply) {
		if !noWait {
			s.reply(m)
		}
	}
}
