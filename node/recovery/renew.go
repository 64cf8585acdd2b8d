package recovery

import (
	"slices"

	"warren/fsm/meta"
	"warren/mq"
)

// redeclareQueueOps are the operations that declare a queue again, with its bindings, after its messages were lost with
// all replicas of its group. It gets a new id: others remember by the old one what they got from it, and
// would take its new messages for old ones. A queue that an exchange keeps is renewed with the exchange.
func redeclareQueueOps(v *meta.View, q *meta.Queue) []meta.Op {
	if q.Role != meta.ClientQueue {
		return redeclareExchangeOps(v, q)
	}
	bound := slices.Collect(v.BindingsToQueue(q.VHost, q.Name))
	ops := []meta.Op{meta.QueueDelete{IfID: q.ID}, meta.QueueDeclare{
		VHost: q.VHost, Name: q.Name, Durable: q.Durable, Exclusive: q.Exclusive, AutoDelete: q.AutoDelete, Args: q.Args,
		Group: q.Group, Owner: q.Owner, OwnerConn: q.OwnerConn,
	}}
	return append(ops, rebindOps(v, bound)...)
}

// declaredBy reports whether a queue was declared by an entry of the metadata's log up to index: its id says it.
func declaredBy(q mq.QueueID, index uint64) bool { return uint64(q)>>12 <= index }

func redeclareExchangeOps(v *meta.View, q *meta.Queue) []meta.Op {
	x := v.Exchange(q.VHost, q.Name)
	if x == nil {
		return nil
	}
	bound := slices.Collect(v.BindingsFrom(x.VHost, x.Name))
	for b := range v.BindingsToExchange(x.VHost, x.Name) {
		if b.Source != x.Name { // that one is there already
			bound = append(bound, b)
		}
	}
	ops := []meta.Op{meta.ExchangeDelete{VHost: x.VHost, Name: x.Name}, meta.ExchangeDeclareKeeping{
		ExchangeDeclare: exchangeDeclareOp(x), Role: q.Role, Group: q.Group,
	}}
	return append(ops, rebindOps(v, bound)...)
}

// rebindOps adds bindings again, and first the exchanges that have gone with their last one. With such an
// exchange those to it have gone, too, and may have been the last ones of others.
func rebindOps(v *meta.View, bound []*meta.Binding) (ops []meta.Op) {
	declared := map[string]bool{}
	for i := 0; i < len(bound); i++ { // there may be more on the way
		x := v.Exchange(bound[i].VHost, bound[i].Source)
		if x == nil || !x.AutoDelete || declared[x.Name] {
			continue
		}
		declared[x.Name] = true
		ops = append(ops, exchangeDeclareOp(x))
		bound = slices.AppendSeq(bound, v.BindingsToExchange(x.VHost, x.Name))
	}
	for _, b := range bound {
		ops = append(ops, meta.Bind{Binding: *b})
	}
	return ops
}

func exchangeDeclareOp(x *meta.Exchange) meta.ExchangeDeclare {
	return meta.ExchangeDeclare{VHost: x.VHost, Name: x.Name, Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal, Args: x.Args}
}
