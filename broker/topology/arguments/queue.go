package arguments

import (
	"cmp"
	"fmt"

	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/fieldtable"
	"warren/mq/queuearg"
)

// ShortStringMax is the size of the longest name or routing key.
const ShortStringMax = fieldtable.ShortStringMax

// CheckQueue validates the arguments of a new queue. It returns a 406 for a value that RabbitMQ also rejects,
// and a channel-level 540 for an unsupported feature.
func CheckQueue(vhost, name string, args mq.Table) error {
	queue := fmt.Sprintf("queue '%s' in vhost '%s'", name, vhost)
	kind, _ := args.String("x-queue-type")
	for _, f := range args {
		row := queuearg.Argument(f.Key)
		if kind == "stream" && !row.ValidForStream() || kind != "stream" && row.Support == queuearg.StreamsOnly {
			return invalidf("invalid arg '%s' for %s of queue type rabbit_%s_queue", f.Key, queue, cmp.Or(kind, "classic"))
		}
		if err := checkStreamSize(row, f.Value); err != nil {
			return err
		}
		if fault := valueFault(f, args); fault != "" {
			return invalidf("invalid arg '%s' for %s: %s", f.Key, queue, fault)
		}
	}
	for _, f := range args {
		if queuearg.Argument(f.Key).Support == queuearg.Refused {
			return notImplemented("argument '%s' of %s is not supported", f.Key, queue)
		}
	}
	if offset, _ := args.Int(queuearg.InitialOffset); offset != 0 {
		return notImplemented("argument '%s' of %s is not supported: the offsets of a stream begin at 0", queuearg.InitialOffset, queue)
	}
	return nil
}

// WithStoredAges converts the values of Warren's own ages to their stored form, such as 90min to 90m, and records the
// form in which they were given.
func WithStoredAges(args mq.Table) mq.Table {
	text, _ := args.String(queuearg.KeepAcknowledged)
	if text == "" {
		return args
	}

	age, err := queuearg.Argument(queuearg.KeepAcknowledged).Read(text)
	if err != nil || age == text {
		return args
	}

	set := meta.WithGiven(mq.Table{{Key: queuearg.KeepAcknowledged, Value: age}}, mq.Table{{Key: queuearg.KeepAcknowledged, Value: text}})
	return changeArgs(args, mq.QueueChange{Set: set})
}

func valueFault(f mq.Field, args mq.Table) string {
	fault := queuearg.Argument(f.Key).Fault(f.Value, args)
	if fault == "" && f.Key == queuearg.GroupHeader {
		return groupHeaderFault(args)
	}
	return fault
}

// CheckAtomic refuses atomic transactions for a queue that is not durable. Its node's failure would lose the
// messages of committed transactions.
func CheckAtomic(d *meta.QueueDeclare) error {
	if d.Durable || !AtomicTransactions(d.Args) {
		return nil
	}
	return invalidf("invalid arg '%s' for queue '%s' in vhost '%s': the queue must be durable and not exclusive", queuearg.AtomicTransactions, d.Name, d.VHost)
}

// CheckKeepAcks refuses x-keep-acknowledged for a queue that is not durable, which keeps nothing.
func CheckKeepAcks(d *meta.QueueDeclare) error {
	if _, isSet := d.Args.Get(queuearg.KeepAcknowledged); d.Durable || !isSet {
		return nil
	}
	return invalidf("invalid arg '%s' for queue '%s' in vhost '%s': the queue must be durable and not exclusive", queuearg.KeepAcknowledged, d.Name, d.VHost)
}

// checkStreamSize checks the range of a stream's segment size and filter size, for which RabbitMQ has
// specific error texts.
func checkStreamSize(row queuearg.Row, v any) error {
	switch n, ok := mq.Int(v); {
	case !ok || n < 0 || n >= row.Range.Min && n <= row.Range.Max:
	case row.Name == queuearg.SegmentBytes:
		return invalidf("Exceeded max value for %s", row.Name)
	case row.Name == queuearg.FilterBytes:
		return invalidf("Invalid value for %s", row.Name)
	}
	return nil
}

// notImplemented returns a 540 that closes only the channel.
func notImplemented(format string, args ...any) *mq.Error {
	err := mq.Errorf(mq.NotImplemented, format, args...)
	err.ChannelOnly = true
	return err
}
