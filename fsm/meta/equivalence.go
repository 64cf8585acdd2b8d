package meta

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"

	"warren/mq"
	"warren/mq/queuearg"
)

// CheckEquivalent checks a redeclaration of the queue (AMQP 0-9-1 §1.7.2.1) and returns RabbitMQ's error if it
// differs: 405 if the queue is exclusive to another connection or the exclusive flags differ, and otherwise
// 406. A former declaration counts as equivalent. level is the cluster's feature level.
func (q *Queue) CheckEquivalent(op *QueueDeclare, level int) *mq.Error {
	if q.Exclusive != op.Exclusive || q.Exclusive && (q.Owner != op.Owner || q.OwnerConn != op.OwnerConn) {
		return q.LockedError()
	}
	if q.AutoDelete == op.AutoDelete && q.FindFormer(op.Durable, op.Args, level) >= 0 {
		return nil
	}

	if q.Durable != op.Durable {
		return inequivalentArgError("durable", q.describe(), formatQuoted(op.Durable), formatQuoted(q.Durable))
	}
	if q.AutoDelete != op.AutoDelete {
		return inequivalentArgError("auto_delete", q.describe(), formatQuoted(op.AutoDelete), formatQuoted(q.AutoDelete))
	}
	return q.checkArgsEquivalent(q.Args, op.Args, level)
}

// uncomparedByLastRelease lists the arguments that are compared only from levelAllCompared on. The comparison decides which
// former declarations a queue has, so a replica of the last release, and a replay of its log, would otherwise differ.
var uncomparedByLastRelease = []string{
	"x-delayed-retry-type", "x-delayed-retry-min", "x-delayed-retry-max", "x-delayed-retry-multiplier", "x-delayed-retry-jitter",
	queuearg.TimeoutOutcome, queuearg.Deduplication, queuearg.GroupConcurrency, queuearg.DeliveryTimeHeader, queuearg.InitialOffset,
}

// checkArgsEquivalent compares the arguments of two declarations of q.
func (q *Queue) checkArgsEquivalent(current, received mq.Table, level int) *mq.Error {
	name := q.describe()
	for row := range queuearg.All() {
		if !row.Compared || q.IsStream() && !row.ValidForStream() || !q.IsStream() && row.Support == queuearg.StreamsOnly {
			continue
		}
		if level < levelAllCompared && slices.Contains(uncomparedByLastRelease, row.Name) {
			continue
		}
		if err := checkArgEquivalent(row.Name, name, current, received); err != nil {
			return err
		}
	}
	return nil
}

func (q *Queue) describe() string { return fmt.Sprintf("queue '%s' in vhost '%s'", q.Name, q.VHost) }

// LockedError returns the error for a client that may not use an exclusive queue.
func (q *Queue) LockedError() *mq.Error {
	return mq.Errorf(mq.ResourceLocked, "cannot obtain exclusive access to locked queue '%s' in vhost '%s'. "+
		"It could be originally declared on another connection or the exclusive property value does not match "+
		"that of the original declaration.", q.Name, q.VHost)
}

// ExclusiveUseError returns the error for a consumer that conflicts with an exclusive consumer.
func (q *Queue) ExclusiveUseError() *mq.Error {
	return mq.Errorf(mq.AccessRefused, "queue '%s' in vhost '%s' in exclusive use", q.Name, q.VHost)
}

// SupersededError returns the error for a consumer that one with a higher epoch has replaced.
func (q *Queue) SupersededError() *mq.Error {
	return mq.Errorf(mq.ResourceLocked, "a later connection has taken over queue '%s' in vhost '%s'", q.Name, q.VHost)
}

// InUseError returns the error for deleting a queue that has consumers.
func (q *Queue) InUseError() *mq.Error {
	return mq.Errorf(mq.PreconditionFailed, "queue '%s' in vhost '%s' in use", q.Name, q.VHost)
}

// NotEmptyError returns the error for deleting a queue that has messages.
func (q *Queue) NotEmptyError() *mq.Error {
	return mq.Errorf(mq.PreconditionFailed, "queue '%s' in vhost '%s' not empty", q.Name, q.VHost)
}

// StreamUnsupportedError returns RabbitMQ's error for an operation that streams do not support.
func (q *Queue) StreamUnsupportedError(code mq.Code, operation string) *mq.Error {
	return mq.Errorf(code, "%s not supported by stream queues queue '%s' in vhost '%s'", operation, q.Name, q.VHost)
}

// CheckEquivalent checks a redeclaration of the exchange (AMQP 0-9-1 §1.6.2.1) and returns RabbitMQ's 406 if it
// differs. Of the arguments, only alternate-exchange is compared.
func (x *Exchange) CheckEquivalent(op *ExchangeDeclare) *mq.Error {
	name := fmt.Sprintf("exchange '%s' in vhost '%s'", x.Name, x.VHost)
	switch {
	case x.Type != op.Type:
		return inequivalentArgError("type", name, formatQuoted(op.Type), formatQuoted(x.Type))
	case x.Durable != op.Durable:
		return inequivalentArgError("durable", name, formatQuoted(op.Durable), formatQuoted(x.Durable))
	case x.AutoDelete != op.AutoDelete:
		return inequivalentArgError("auto_delete", name, formatQuoted(op.AutoDelete), formatQuoted(x.AutoDelete))
	case x.Internal != op.Internal:
		return inequivalentArgError("internal", name, formatQuoted(op.Internal), formatQuoted(x.Internal))
	}
	return checkArgEquivalent("alternate-exchange", name, x.Args, op.Args)
}

func inequivalentArgError(key, name, received, current string) *mq.Error {
	return mq.Errorf(mq.PreconditionFailed, "inequivalent arg '%s' for %s: received %s but current is %s",
		key, name, received, current)
}

// checkArgEquivalent compares one argument as rabbit_misc:assert_args_equivalence does, ignoring the widths of
// numbers. The classic and quorum queue types are equivalent, because they share one engine.
func checkArgEquivalent(key, name string, current, received mq.Table) *mq.Error {
	currentValue, hasCurrent := current.Get(key)
	receivedValue, hasReceived := received.Get(key)
	if key == queuearg.MaxAge {
		currentValue, receivedValue = normalizeMaxAge(currentValue), normalizeMaxAge(receivedValue)
	}
	switch {
	case !hasCurrent && !hasReceived, hasCurrent && hasReceived && sameValue(currentValue, receivedValue):
		return nil
	case key == queuearg.Deduplication && isOn(currentValue) == isOn(receivedValue): // it is fixed, so no change could reconcile them
		return nil
	case key == "x-queue-type" && isClassicOrQuorum(currentValue, hasCurrent) && isClassicOrQuorum(receivedValue, hasReceived):
		return nil
	case key == "x-queue-type":
		// An absent type means classic.
		return inequivalentArgError(key, name, formatQuoted(queueTypeOrClassic(receivedValue, hasReceived)), formatQuoted(queueTypeOrClassic(currentValue, hasCurrent)))
	case hasCurrent && hasReceived:
		return inequivalentArgError(key, name, formatQuoted(receivedValue), formatQuoted(currentValue))
	}
	return inequivalentArgError(key, name, formatTyped(receivedValue, hasReceived), formatTyped(currentValue, hasCurrent))
}

// normalizeMaxAge returns a valid age as RabbitMQ compares and shows it, and any other value unchanged.
func normalizeMaxAge(age any) any {
	text, _ := age.(string)
	if ms, ok := queuearg.ParseAge(text); ok {
		return strconv.FormatInt(ms, 10)
	}
	return age
}

func isOn(v any) bool { return v == true || v == "true" }

func isClassicOrQuorum(v any, set bool) bool { return !set || v == "classic" || v == "quorum" }

func queueTypeOrClassic(v any, set bool) any {
	if !set {
		return "classic"
	}
	return v
}

func sameValue(a, b any) bool {
	if m, ok := mq.Int(a); ok {
		n, ok := mq.Int(b)
		return ok && m == n
	}
	if m, ok := asFloat(a); ok {
		n, ok := asFloat(b)
		return ok && m == n
	}
	return bytes.Equal(valueBytes(a), valueBytes(b))
}

func asFloat(v any) (float64, bool) {
	switch n := v.(type) {
	case float32:
		return float64(n), true
	case float64:
		return n, true
	}
	return 0, false
}

func valueBytes(v any) []byte { return appendTable(nil, mq.Table{{Value: v}}) }

// formatTyped and formatQuoted format values as RabbitMQ's error messages do.
func formatTyped(v any, set bool) string {
	if !set {
		return "none"
	}
	return fmt.Sprintf("the value %s of type '%s'", formatQuoted(v), TypeName(v))
}

func formatQuoted(v any) string { return "'" + formatValue(v) + "'" }

func formatValue(v any) string {
	switch v := v.(type) {
	case nil:
		return "undefined"
	case string:
		return v
	case []byte:
		return string(v)
	case float32:
		return strconv.FormatFloat(float64(v), 'g', -1, 32)
	case mq.Table, []any:
		return hex.EncodeToString(valueBytes(v))
	case interface{ Unix() int64 }:
		return strconv.FormatInt(v.Unix(), 10)
	default:
		return fmt.Sprint(v)
	}
}

// TypeName names the AMQP type of a table's value as RabbitMQ's messages do.
func TypeName(v any) string { return mq.TypeName(v) }
