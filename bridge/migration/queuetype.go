package migration

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/mq/queuearg"
)

// RabbitMQ applies a policy only to the types of queue that support all of its keys, and gives other queues the
// next policy. Warren's classic and quorum queues accept each other's keys. An unchanged policy could therefore
// limit more queues than in RabbitMQ, or hide their dead-letter exchange, so the type becomes its apply-to.

const (
	// queueTypeKey holds the type in a policy that must keep its apply-to. The import ignores the key.
	queueTypeKey = "warren_queue_type"
	// noType is the type of a policy with keys for different types, and noName a pattern that never matches.
	noType = "no_queues"
	noName = "a^"
)

// typeOfKey returns the only type of queue, as an apply-to, for which a version of RabbitMQ accepts a key, or "".
// Warren itself matches the keys for streams in that way.
func typeOfKey(key, version string) string {
	switch key {
	case "queue-mode", "queue-master-locator", "ha-mode", "ha-params", "ha-sync-mode", "ha-promote-on-shutdown", "ha-promote-on-failure":
		return meta.ApplyToClassic
	case "delivery-limit", "dead-letter-strategy", "target-group-size", "max-in-memory-length", "max-in-memory-bytes":
		if !slices.ContainsFunc([]string{"3.8.", "3.9.", "3.10."}, func(old string) bool { return strings.HasPrefix(version, old) }) {
			return meta.ApplyToQuorum
		}
	}
	return ""
}

// queueType returns the only type of queue, apart from streams, to which a version of RabbitMQ applies the
// policy d, or "". streamsToo says that it also applies to streams, which no apply-to can express.
func (d definition) queueType(version string) (only string, streamsToo bool) {
	keys := d.policy().child("definition")
	for key := range keys {
		if kind := typeOfKey(key, version); only == "" {
			only = kind
		} else if kind != "" && kind != only {
			only = noType
		}
	}
	switch {
	case keys["queue-leader-locator"] == nil || !strings.HasPrefix(version, "3.") || !d.hasKeysFor(meta.ApplyToQuorum):
	case only == "":
		return meta.ApplyToQuorum, d.hasKeysFor(meta.ApplyToStreams)
	case only == meta.ApplyToClassic:
		only = noType
	}
	return only, false
}

// kind returns the apply-to that selects the queue or exchange d by its type.
func (d definition) kind() string {
	switch {
	case d.section.name == "exchanges":
		return meta.ApplyToExchanges
	case d.isStream():
		return meta.ApplyToStreams
	}
	return cmp.Or(d.child("arguments").text("x-queue-type"), d.text("type"), "classic") + "_queues"
}

// hasKeysFor reports whether Warren accepts all keys of the policy d for a kind of queue or exchange.
func (d definition) hasKeysFor(kind string) bool {
	for key := range d.policy().child("definition") {
		row := queuearg.PolicyKey(key)
		if kind == meta.ApplyToStreams && row.Streams == queuearg.QueuesOnly ||
			kind != meta.ApplyToStreams && kind != meta.ApplyToExchanges && row.Support == queuearg.StreamsOnly {
			return false
		}
	}
	return true
}

// reached returns the queues and exchanges among all that the policy d may match in Warren.
func (d definition) reached(all []definition) (matches []definition) {
	pattern, err := meta.CompilePattern(d.policy().text("pattern"))
	to := d.applyTo()
	for _, x := range all {
		if x.section.name != "queues" && x.section.name != "exchanges" || x.text("vhost") != d.text("vhost") {
			continue
		}
		selected := to == x.kind() || to == meta.ApplyToAll || to == meta.ApplyToQueues && x.section.name == "queues"
		if selected && d.hasKeysFor(x.kind()) && (err != nil || pattern.MatchString(x.text("name"))) {
			matches = append(matches, x)
		}
	}
	return matches
}

// otherType returns a classic or quorum queue among all that the policy d may match, and whose kind is not only.
func (d definition) otherType(only string, all []definition) (_ definition, ok bool) {
	if only != "" {
		for _, q := range d.reached(all) {
			if q.section.name == "queues" && !q.isStream() && q.kind() != only {
				return q, true
			}
		}
	}
	return definition{}, false
}

// narrowPolicies restricts the policies among RabbitMQ's definitions to the queues that they can have there.
func narrowPolicies(all []definition, version string) {
	forExchanges := slices.DeleteFunc(onlyPolicies(all), func(d definition) bool { return !d.changesExchanges() })
	for _, d := range onlyPolicies(all) {
		policy := d.policy()
		only, streamsToo := d.queueType(version)
		switch to := d.applyTo(); {
		case only == "" || to == only || to == meta.ApplyToExchanges || streamsToo && to == meta.ApplyToStreams:
		case streamsToo && slices.ContainsFunc(d.reached(all), func(q definition) bool { return q.kind() == meta.ApplyToStreams }):
			policy[queueTypeKey] = only
		case to == meta.ApplyToAll && only == noType && d.section.name == "policies":
			policy["apply-to"] = meta.ApplyToExchanges
		case to == meta.ApplyToAll && slices.ContainsFunc(forExchanges, d.mayHide):
			policy[queueTypeKey] = only
		case only != noType && (to == meta.ApplyToAll || to == meta.ApplyToQueues):
			policy["apply-to"] = only
		default:
			policy["pattern"] = noName
		}
	}
}

func (d definition) changesExchanges() bool {
	for key := range d.policy().child("definition") {
		if key == "alternate-exchange" || strings.HasPrefix(key, "federation-") {
			return d.applyTo() == meta.ApplyToAll || d.applyTo() == meta.ApplyToExchanges
		}
	}
	return false
}

// mayHide reports whether the policy d is another, or may take precedence over it.
func (d definition) mayHide(other definition) bool {
	priority := func(d definition) (n int64) {
		_, _ = fmt.Sscan(d.policy().text("priority"), &n) // the default is 0
		return n
	}
	return d.section.name == other.section.name && d.text("vhost") == other.text("vhost") && priority(d) >= priority(other)
}

// checkQueueType refuses a policy that could not be narrowed, if it would reach another type of queue among all.
func (d definition) checkQueueType(all []definition) error {
	if q, ok := d.otherType(d.policy().text(queueTypeKey), all); ok {
		return fmt.Errorf("RabbitMQ does not apply the policy '%s' to the %s %s, but Warren would: set its apply-to to one type of queue, "+
			"and give exchanges and streams policies of their own", d.text("name"), strings.TrimSuffix(q.kind(), "_queues"), q.place())
	}
	return nil
}
