package arguments

import (
	"slices"

	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/queuearg"
)

// onceUnchecked lists the arguments that old releases did not know, and so stored with any value.
var onceUnchecked = []string{queuearg.DeliveryRate, queuearg.GroupHeader, queuearg.AtomicTransactions, queuearg.KeepAcknowledged, queuearg.InitialOffset}

// ToCheck returns the arguments of a declaration that must be valid; see mq.QueueDeclare.KeepsInvalidArgs.
func ToCheck(op mq.QueueDeclare) mq.Table {
	if !op.KeepsInvalidArgs {
		return op.Args
	}
	return slices.DeleteFunc(slices.Clone(op.Args), func(f mq.Field) bool {
		return slices.Contains(onceUnchecked, f.Key) && (meta.DeclaresStream(op.Args) || valueFault(f, op.Args) != "")
	})
}
