package amqp10

import (
	"warren/mq"
	"warren/mq/amqp10/codec"
)

// ToArguments converts a map to the arguments of a queue, an exchange or a binding. It returns false if a key or a
// value has no counterpart in a field table, or if the map is too large.
func ToArguments(v codec.Value) (mq.Table, bool) {
	h := headerBuilder{bytesLeft: headerBytesMax, valuesLeft: len(v.Data) + extraValues}
	converted, ok := h.convert(v, 1)
	args, isTable := converted.(mq.Table)
	return args, ok && isTable
}

// AppendArguments appends arguments as a map whose keys are strings.
func AppendArguments(dst []byte, args mq.Table) []byte {
	dst, start := codec.Begin(dst, codec.Map)
	for _, f := range args {
		dst = appendValue(codec.AppendString(dst, f.Key), f.Value)
	}
	return codec.Finish(dst, start, 2*len(args))
}
