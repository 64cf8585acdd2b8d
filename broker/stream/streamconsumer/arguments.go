package streamconsumer

import (
	"fmt"
	"math"
	"strings"
	"time"

	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/queuearg"
)

// The arguments of a stream's consumer, in addition to mq.StreamOffsetHeader.
const (
	filterArg     = "x-stream-filter"
	unfilteredArg = "x-stream-match-unfiltered"
)

// generatedTagPrefix begins the tags that the broker has chosen.
const generatedTagPrefix = "amq.ctag-"

// options are the checked arguments of a consumer.
type options struct {
	read       mq.StreamReadSpec
	offsetName string // empty without tracking
}

// parseOptions validates a consumer's parameters. It accepts the same values as RabbitMQ, and returns the same
// errors.
func parseOptions(q *meta.Queue, spec *mq.ConsumeSpec, nowMs int64) (o options, err error) {
	for _, key := range [...]string{"x-priority", "x-consumer-timeout"} {
		// A link may set a timeout for any source, so that is accepted, although a stream's consumer has no
		// timeout.
		if _, ok := spec.Args.Get(key); ok && (key == "x-priority" || spec.OffsetName == "") {
			return o, mq.Errorf(mq.PreconditionFailed, "invalid arg '%s' for queue '%s' in vhost '%s' of queue type rabbit_stream_queue", key, q.Name, q.VHost)
		}
	}
	invalid := func(key, reason string) (options, error) {
		return o, mq.Errorf(mq.PreconditionFailed, "invalid arg '%s' for queue '%s' in vhost '%s': %s", key, q.Name, q.VHost, reason)
	}
	var ok bool
	if o.read.Start, ok = parseStart(spec.Args, nowMs); !ok {
		return invalid(mq.StreamOffsetHeader, "invalid_stream_offset_arg: expected first, last, next, an integer, a timestamp, or an age such as 1h")
	}
	if o.read.Filter.Values, ok = parseFilter(spec.Args); !ok {
		return invalid(filterArg, "the list has no text")
	}
	unfiltered, _ := spec.Args.Get(unfilteredArg)
	o.read.Filter.Unfiltered, o.read.Name = unfiltered == true, spec.Tag
	var problem string
	if o.offsetName, problem = offsetNameOf(spec); problem != "" {
		return invalid(mq.StreamTrackingArg, problem)
	}
	switch {
	case spec.Prefetch == 0 && spec.Credit == 0 && spec.Grant == nil:
		return o, mq.Errorf(mq.PreconditionFailed, "consumer prefetch count is not set for stream queue '%s' in vhost '%s'", q.Name, q.VHost)
	case spec.NoAck:
		return o, mq.Errorf(mq.NotImplemented, "automatic acknowledgement not supported by stream queue '%s' in vhost '%s'", q.Name, q.VHost)
	}
	return o, nil
}

func parseStart(args mq.Table, nowMs int64) (mq.StreamStart, bool) {
	v, present := args.Get(mq.StreamOffsetHeader)
	switch v := v.(type) {
	case nil:
		return mq.StreamStart{Kind: mq.StartNext}, !present
	case string:
		return parseStartText(v, nowMs)
	case []byte:
		return parseStartText(string(v), nowMs)
	case time.Time:
		return mq.StreamStart{Kind: mq.StartTime, TimeMs: 1000*min(max(v.Unix(), 0), math.MaxInt64/1000-1) + int64(v.Nanosecond()/1e6)}, true
	case uint64:
		return mq.StreamStart{Kind: mq.StartOffset, Offset: v}, true
	}
	n, ok := mq.Int(v)
	return mq.StreamStart{Kind: mq.StartOffset, Offset: uint64(max(n, 0))}, ok
}

func parseStartText(text string, nowMs int64) (mq.StreamStart, bool) {
	switch text {
	case "first":
		return mq.StreamStart{Kind: mq.StartFirst}, true
	case "last":
		return mq.StreamStart{Kind: mq.StartLast}, true
	case "next":
		return mq.StreamStart{Kind: mq.StartNext}, true
	}
	ms, _ := queuearg.ParseAge(text)
	return mq.StreamStart{Kind: mq.StartTime, TimeMs: max(nowMs-ms, 0)}, ms > 0
}

// parseFilter returns the filter values. It ignores those that are not text, as RabbitMQ does.
func parseFilter(args mq.Table) (values []string, ok bool) {
	switch v, _ := args.Get(filterArg); v := v.(type) {
	case string:
		return []string{v}, true
	case []any:
		for _, item := range v {
			if text, ok := item.(string); ok {
				values = append(values, text)
			}
		}
		return values, len(values) > 0
	}
	return nil, true
}

// offsetNameOf returns the name under which the consumer's offset is stored, or "" if it is not.
func offsetNameOf(spec *mq.ConsumeSpec) (name, problem string) {
	switch v, present := spec.Args.Get(mq.StreamTrackingArg); {
	case !present:
		return spec.OffsetName, ""
	case v == false || v == "false":
		return "", ""
	case v != true && v != "true":
		return "", "expected true or false"
	case spec.Tag == "" || strings.HasPrefix(spec.Tag, generatedTagPrefix):
		if spec.OffsetName != "" {
			return spec.OffsetName, ""
		}
		return "", "the offset is stored under the consumer tag, so the client must choose one"
	case len(spec.Tag) > mq.StreamNameBytesMax:
		return "", fmt.Sprintf("the consumer tag is longer than %d bytes", mq.StreamNameBytesMax)
	}
	return spec.Tag, ""
}
