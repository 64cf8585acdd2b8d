package meta

import (
	"iter"
	"strconv"
	"strings"

	"warren/mq"
)

// An auto-delete queue ends with its last consumer, but one that has never had a consumer stays. A new leader cannot tell
// the two apart, so a setting marks each durable auto-delete queue that has had a consumer.
//
// The value is Queue.Redeclared as it was while the consumer ran. A later declaration therefore voids the mark, however
// late the mark is written. A mark that is missing or void can only keep a queue.
const consumedPrefix = "consumed/"

func consumedSetting(id mq.QueueID) string {
	return consumedPrefix + strconv.FormatUint(uint64(id), 10)
}

// MarkConsumed returns the operation that records that a queue has a consumer. That consumer must have been running
// after q was read.
func MarkConsumed(q *Queue) SettingPut {
	return SettingPut{Name: consumedSetting(q.ID), Value: strconv.FormatUint(q.Redeclared, 10)}
}

// UnmarkConsumed returns the operation that removes the mark of a deleted queue.
func UnmarkConsumed(id mq.QueueID) Op { return SettingDelete{Name: consumedSetting(id)} }

// WasConsumed reports whether a queue is known to have had a consumer since its latest declaration.
func (v *View) WasConsumed(q *Queue) bool {
	mark := MarkConsumed(q)
	value, found := v.Setting(mark.Name)
	return found && value == mark.Value
}

// ConsumedMarks yields the queues that have a mark, even if it is void or the queue is deleted.
func (v *View) ConsumedMarks() iter.Seq[mq.QueueID] {
	return func(yield func(mq.QueueID) bool) {
		for s := range valuesOf(&v.settings, []byte(consumedPrefix)) {
			id, err := strconv.ParseUint(strings.TrimPrefix(s.Name, consumedPrefix), 10, 64)
			if err == nil && !yield(mq.QueueID(id)) {
				return
			}
		}
	}
}

// HasGeneratedName reports whether the queue has a name that only the server can choose. No client can declare it again.
func (q *Queue) HasGeneratedName() bool { return strings.HasPrefix(q.Name, GeneratedPrefix+"-") }
