package arguments

import (
	"warren/mq"
	"warren/mq/queuearg"
)

// GroupHeader returns the header by whose value a queue with these arguments orders its messages, or "". No
// policy or change sets it or an argument that conflicts with it, so it is fixed for the life of a queue. Older versions
// stored the argument without checking it; it has no effect where CheckQueue would refuse it.
func GroupHeader(args mq.Table) string {
	header, _ := args.String(queuearg.GroupHeader)
	if header == "" || groupHeaderFault(args) != "" {
		return ""
	}
	return header
}

// groupHeaderFault returns why a queue with x-group-header cannot be declared with args, or "".
func groupHeaderFault(args mq.Table) string {
	header, _ := args.String(queuearg.GroupHeader)
	maxPriority, _ := args.Int("x-max-priority")
	singleActive, _ := args.Get("x-single-active-consumer")
	switch {
	case header == "":
		return "it must be the name of a header"
	case maxPriority > 0:
		return "it cannot be combined with x-max-priority, because priorities reorder the messages of a key"
	case singleActive == true:
		return "it cannot be combined with x-single-active-consumer, which delivers all keys to one consumer"
	}
	return ""
}
