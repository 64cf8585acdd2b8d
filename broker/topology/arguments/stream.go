package arguments

import (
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

// OfStream returns a stream's effective settings, from its arguments and policies.
func OfStream(q *meta.Queue) StreamSettings {
	s := StreamSettings{Config: stream.DefaultConfig, MaxBytes: -1}
	if n, ok := q.EffectiveArgs().Int(queuearg.MaxBytes); ok {
		s.MaxBytes = n
	}
	if n, ok := q.EffectiveArgs().Int(queuearg.SegmentBytes); ok {
		s.Config.SegmentBytes = n
	}
	if n, ok := q.EffectiveArgs().Int(queuearg.FilterBytes); ok {
		s.Config.FilterBytes = uint8(n)
	}
	age, _ := q.EffectiveArgs().String(queuearg.MaxAge)
	s.MaxAgeMs, _ = queuearg.ParseAge(age)
	return s
}

// CheckStreamProperties rejects a stream that is server-named, auto-delete, exclusive or not durable.
func CheckStreamProperties(vhost string, op mq.QueueDeclare) error {
	var property string
	switch {
	case !meta.DeclaresStream(op.Args):
		return nil
	case op.Name == "":
		return mq.Errorf(mq.PreconditionFailed, "Cannot declare a server-named queue for type rabbit_stream_queue")
	case op.AutoDelete:
		property = "auto-delete"
	case op.Exclusive:
		property = "exclusive-owner"
	case !op.Durable:
		property = "non-durable"
	default:
		return nil
	}
	return mq.Errorf(mq.PreconditionFailed, "invalid property '%s' for queue '%s' in vhost '%s'", property, op.Name, vhost).WithCause(mq.InvalidProperty)
}
