package stomp

import (
	"strconv"
	"strings"
	"time"

	"warren/mq"
)

// parseStreamArguments returns the consumer's arguments among the headers of a SUBSCRIBE to a stream.
func parseStreamArguments(values *headerValues) (args mq.Table) {
	f := values.frame
	if text, ok := f.Lookup(mq.StreamOffsetHeader); ok {
		offset, ok := parseOffset(strings.Trim(text, " "))
		if !ok {
			values.reject(mq.StreamOffsetHeader, text, "first, last, next, offset=N or timestamp=SECONDS")
		}
		args = append(args, mq.Field{Key: mq.StreamOffsetHeader, Value: offset})
	}
	if text, ok := f.Lookup("x-stream-filter"); ok {
		var list []any
		for value := range strings.SplitSeq(strings.Clone(text), ",") {
			list = append(list, value)
		}
		args = append(args, mq.Field{Key: "x-stream-filter", Value: list})
	}
	for _, name := range [...]string{"x-stream-match-unfiltered", mq.StreamTrackingArg} {
		if _, ok := f.Lookup(name); ok {
			args = append(args, mq.Field{Key: name, Value: values.boolean(name, false)})
		}
	}
	return args
}

// parseOffset converts the header x-stream-offset to the argument of that name.
func parseOffset(text string) (value any, ok bool) {
	if text == "first" || text == "last" || text == "next" {
		return strings.Clone(text), true
	}
	kind, number, _ := strings.Cut(text, "=")
	n, err := strconv.ParseInt(number, 10, 64)
	if kind == "timestamp" {
		return time.Unix(n, 0), err == nil
	}
	return n, err == nil && kind == "offset"
}
