package arguments

import (
	"iter"
	"strings"

	"warren/fsm/meta"
	"warren/mq/mqtt"
)

// SharedMemberships iterates over the memberships of persistent MQTT sessions in shared subscriptions. It yields
// the name of the subscription's queue for each. It scans all bindings of the vhost.
func SharedMemberships(v *meta.View, vhost string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for b := range v.EachBinding(vhost) {
			if !strings.HasPrefix(b.Key, "$") {
				continue
			}
			if filter, ok := mqtt.ExactFilter(b.Key, b.Args); ok && mqtt.IsShared(filter) && !yield(mqtt.SharedQueue(filter)) {
				return
			}
		}
	}
}

// HasSharedMember reports whether q serves a shared subscription of a persistent MQTT session. Such a queue is in
// use even if it has no consumer.
func HasSharedMember(v *meta.View, q *meta.Queue) bool {
	if !mqtt.IsSharedQueue(q.Name) {
		return false
	}
	for name := range SharedMemberships(v, q.VHost) {
		if name == q.Name {
			return true
		}
	}
	return false
}
