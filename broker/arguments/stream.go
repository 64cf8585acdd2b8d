package arguments

import (
	"slices"

	"warren/fsm/meta"
	"warren/fsm/stream"
	"warren/mq"
	"warren/mq/queuearg"
)

// StreamSettings are the effective settings of a stream.
type StreamSettings struct {
	Config   stream.Config
	MaxBytes int64 // negative means no limit
	MaxAgeMs int64 // 0 means no limit
}

// StreamSettingsOf reads the arguments and policies of a stream.
func StreamSettingsOf(q *meta.Queue) StreamSettings {
	s := StreamSettings{Config: stream.DefaultConfig, MaxBytes: limit(q, queuearg.MaxBytes)}
	if n := limit(q, queuearg.SegmentBytes); n >= 0 {
		s.Config.SegmentBytes = n
	}
	if n := limit(q, queuearg.FilterBytes); n >= 0 {
		s.Config.FilterBytes = uint8(n)
	}
	age, _ := q.Effective().String(queuearg.MaxAge)
	s.MaxAgeMs, _ = queuearg.ParseAge(age)
	return s
}

// CheckStreamProperties refuses a declaration of a stream that is not named, durable and permanent.
func CheckStreamProperties(vhost string, op mq.QueueDeclare) error {
	var property string
	switch {
	case !meta.DeclaresStream(op.Args):
		return nil
	case op.Name == "":
		return invalid("Cannot declare a server-named queue for type rabbit_stream_queue")
	case op.AutoDelete:
		property = "auto-delete"
	case op.Exclusive:
		property = "exclusive-owner"
	case !op.Durable:
		property = "non-durable"
	default:
		return nil
	}
	return invalid("invalid property '%s' for queue '%s' in vhost '%s'", property, op.Name, vhost)
}

// checkStreamSize checks the range of the two arguments for which RabbitMQ has errors of their own.
func checkStreamSize(row queuearg.Row, v any) error {
	switch n, ok := mq.Int(v); {
	case !ok || n < 0 || n >= row.Range.Min && n <= row.Range.Max:
	case row.Name == queuearg.SegmentBytes:
		return invalid("Exceeded max value for %s", row.Name)
	case row.Name == queuearg.FilterBytes:
		return invalid("Invalid value for %s", row.Name)
	}
	return nil
}

// HasStreamKeys reports whether a policy has a key that nodes below meta.LevelStreams do not know.
func HasStreamKeys(p *meta.Policy) bool {
	return slices.ContainsFunc(p.Definition, func(f mq.Field) bool { return queuearg.PolicyKey(f.Key).Support == queuearg.StreamsOnly })
}
