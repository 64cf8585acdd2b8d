package recovery

import (
	"slices"

	"warren/fsm/meta"
	"warren/mq"
)

// redeclareQueueOps returns the operations that redeclare a queue and its bindings after all replicas of its
// group were lost. The queue gets a new ID, because other queues track what they received from it by ID and
// would treat its new messages as duplicates. An exchange's internal queue is redeclared with the exchange,
// and a compacted queue by its next write.
func redeclareQueueOps(v *meta.View, q *meta.Queue) []meta.Op {
	if q.Role == meta.RoleCompacted {
		return []meta.Op{meta.QueueDelete{IfID: q.ID}}
	}
	if q.Role != meta.ClientQueue {
		return redeclareExchangeOps(v, q)
	}
	bindings := slices.Collect(v.BindingsToQueue(q.VHost, q.Name))
	ops := []meta.Op{meta.QueueDelete{IfID: q.ID}, meta.QueueDeclare{
		VHost: q.VHost, Name: q.Name, Durable: q.Durable, Exclusive: q.Exclusive, AutoDelete: q.AutoDelete, Args: q.Args,
		Group: q.Group, Owner: q.Owner, OwnerConn: q.OwnerConn,
	}}
	if q.IsPaused() {
		ops = append(ops, meta.QueuePause{VHost: q.VHost, Name: q.Name, Paused: true})
	}
	ops = append(ops, q.AcceptFormerOps()...)
	return append(ops, rebindOps(v, bindings)...)
}

// isDeclaredUpTo reports whether a queue was declared at or before index in the metadata log. A queue's ID
// contains the index of its declaration.
func isDeclaredUpTo(q mq.QueueID, index uint64) bool { return uint64(q)>>12 <= index }

func redeclareExchangeOps(v *meta.View, q *meta.Queue) []meta.Op {
	x := v.Exchange(q.VHost, q.Name)
	if x == nil {
		return nil
	}
	bindings := slices.Collect(v.BindingsFrom(x.VHost, x.Name))
	for b := range v.BindingsToExchange(x.VHost, x.Name) {
		if b.Source != x.Name { // a binding to itself is already listed
			bindings = append(bindings, b)
		}
	}
	ops := []meta.Op{meta.ExchangeDelete{VHost: x.VHost, Name: x.Name}, meta.ExchangeDeclareWithQueue{
		ExchangeDeclare: exchangeDeclareOp(x), Role: q.Role, Group: q.Group,
	}}
	return append(ops, rebindOps(v, bindings)...)
}

// rebindOps returns the operations that restore bindings, preceded by those that redeclare the auto-delete
// exchanges that were deleted with their last binding. The bindings to such an exchange were deleted too, and
// may have been the last bindings of further exchanges.
func rebindOps(v *meta.View, bindings []*meta.Binding) (ops []meta.Op) {
	declared := map[string]bool{}
	for i := 0; i < len(bindings); i++ { // bindings grows during the loop
		x := v.Exchange(bindings[i].VHost, bindings[i].Source)
		if x == nil || !x.AutoDelete || declared[x.Name] {
			continue
		}
		declared[x.Name] = true
		ops = append(ops, exchangeDeclareOp(x))
		bindings = slices.AppendSeq(bindings, v.BindingsToExchange(x.VHost, x.Name))
	}
	for _, b := range bindings {
		ops = append(ops, meta.Bind{Binding: *b})
	}
	return ops
}

func exchangeDeclareOp(x *meta.Exchange) meta.ExchangeDeclare {
	return meta.ExchangeDeclare{VHost: x.VHost, Name: x.Name, Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal, Args: x.Args}
}
