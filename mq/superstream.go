package mq

import (
	"strconv"
	"strings"
)

// PartitionsMax is the largest number of partitions of a new super stream.
const PartitionsMax = 1000

// A super stream is a direct exchange with one binding to each of its partitions, which are streams.
type (
	// SuperStreamDeclare creates a super stream. It fails with ResourceLocked if the exchange or a
	// queue with the name of a partition exists.
	SuperStreamDeclare struct {
		Name                    string
		Partitions, BindingKeys []string
		Args                    Table // of each partition; see StreamArguments
	}
	// SuperStreamDelete deletes an exchange and the streams that are bound to it. It fails with
	// NotFound if there is no such exchange.
	SuperStreamDelete struct{ Name string }
)

func (SuperStreamDeclare) op() {}
func (SuperStreamDelete) op()  {}

// NumberedSuperStream returns a super stream with the binding keys 0, 1 and so on.
func NumberedSuperStream(name string, partitions int) (SuperStreamDeclare, error) {
	if partitions < 1 || partitions > PartitionsMax {
		return SuperStreamDeclare{}, Errorf(PreconditionFailed, "the number of partitions must be between 1 and %d", PartitionsMax)
	}
	d := SuperStreamDeclare{Name: name}
	for i := range partitions {
		d.addPartition(strconv.Itoa(i))
	}
	return d, nil
}

// KeyedSuperStream returns a super stream with one partition for each of the comma-separated keys.
func KeyedSuperStream(name, keys string) SuperStreamDeclare {
	d := SuperStreamDeclare{Name: name}
	for key := range strings.SplitSeq(keys, ",") {
		if key = strings.TrimSpace(key); key != "" && len(d.Partitions) <= PartitionsMax { // one over the limit is enough to fail validation
			d.addPartition(key)
		}
	}
	return d
}

func (d *SuperStreamDeclare) addPartition(key string) {
	d.Partitions, d.BindingKeys = append(d.Partitions, d.Name+"-"+key), append(d.BindingKeys, key)
}

// StreamArguments converts the arguments of a stream in the stream protocol to those of a queue.
// Like RabbitMQ, it ignores unknown keys.
func StreamArguments(arguments map[string]string) (Table, error) {
	args := Table{{Key: "x-queue-type", Value: "stream"}}
	for _, key := range [...]string{"max-age", "queue-leader-locator"} {
		if text, ok := arguments[key]; ok {
			args = append(args, Field{Key: "x-" + key, Value: text})
		}
	}
	for _, key := range [...]string{"max-length-bytes", "stream-max-segment-size-bytes", "stream-filter-size-bytes", "stream-initial-offset", "initial-cluster-size"} {
		if text, ok := arguments[key]; ok {
			n, err := strconv.ParseInt(text, 10, 64)
			if err != nil {
				return nil, Errorf(PreconditionFailed, "invalid argument '%s': it must be an integer", key)
			}
			args = append(args, Field{Key: "x-" + key, Value: n})
		}
	}
	return args, nil
}
