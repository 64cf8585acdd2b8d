package arguments

import (
	"cmp"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/internal/typo"
	"warren/mq"
	"warren/mq/mqtt"
	"warren/mq/queuearg"
)

// changedArgsBytesMax limits the arguments of a changed queue, whose record also holds its former declarations.
const changedArgsBytesMax = 64 << 10

// ApplyChange validates a change, and returns the record that the queue would have afterwards, apart from its place.
// The argument table decides what can change, so this file names no argument that a policy can set.
func ApplyChange(v *meta.View, q *meta.Queue, change mq.QueueChange) (*meta.Queue, error) {
	if reason := whyQueueIsFixed(q); reason != "" {
		return nil, cannotChange(q, reason)
	}
	if err := checkNames(q, change); err != nil {
		return nil, err
	}

	next := *q
	next.Args = changeArgs(q.Args, change)
	if change.Durable {
		next.Durable, next.Owner = true, 0
	}
	if err := checkChangedArgs(q, &next); err != nil {
		return nil, err
	}

	if size := len(meta.AppendOps(nil, meta.QueueChange{Args: next.Args})); size > changedArgsBytesMax {
		return nil, invalidf("the arguments of queue '%s' in vhost '%s' would take %d bytes, and the limit is %d", q.Name, q.VHost, size, changedArgsBytesMax)
	}

	next.Former = q.FormerAfterChange(&next, v.NowMs(), v.Level())
	if err := next.CheckFormerCount(); err != nil {
		return nil, err
	}
	return v.WithPolicies(next), nil
}

// ChangeTo returns the change that gives q another declaration. It is empty if the two are equal.
func ChangeTo(q *meta.Queue, d mq.QueueDeclare) (mq.QueueChange, error) {
	switch {
	case q.Durable && !d.Durable:
		return mq.QueueChange{}, cannotChange(q, "a durable queue cannot become transient, because its confirmed messages could then be lost")
	case q.AutoDelete != d.AutoDelete:
		return mq.QueueChange{}, cannotChange(q, "auto_delete is fixed, because it depends on the consumers that the queue has had")
	}

	change := mq.QueueChange{Name: q.Name, Durable: d.Durable && !q.Durable}
	_, allGiven := meta.CutGiven(d.Args)
	var given mq.Table
	for _, difference := range meta.CompareDeclarations(true, q.Args, true, d.Args) {
		if _, isSet := d.Args.Get(difference.Name); !isSet {
			change.Unset = append(change.Unset, difference.Name)
			continue
		}

		change.Set = append(change.Set, mq.Field{Key: difference.Name, Value: difference.New})
		if original, ok := allGiven.Get(difference.Name); ok {
			given = append(given, mq.Field{Key: difference.Name, Value: original})
		}
	}

	change.Set = meta.WithGiven(change.Set, given)
	return change, nil
}

func cannotChange(q *meta.Queue, reason string) error {
	return invalidf("cannot change queue '%s' in vhost '%s': %s", q.Name, q.VHost, reason)
}

// whyQueueIsFixed returns why nothing of a queue can change, or "".
func whyQueueIsFixed(q *meta.Queue) string {
	_, isOfSession := mqtt.SessionOfQueue(q.Name)
	switch {
	case q.Exclusive:
		return "it is exclusive, and ends with its connection. The program's next connection can declare it differently"
	case isOfSession, mqtt.IsSharedQueue(q.Name):
		return "the broker declares it for MQTT clients. Use a policy"
	}
	return ""
}

// checkNames refuses a name that occurs twice, or that is probably a mistake. An unknown argument has no effect, so the
// change would seem to succeed.
func checkNames(q *meta.Queue, change mq.QueueChange) error {
	set, _ := meta.CutGiven(change.Set)
	names := slices.Clone(change.Unset)
	for _, f := range set {
		names = append(names, f.Key)
	}

	for i, name := range names {
		_, isPresent := q.Args.Get(name)
		switch {
		case name == "" || len(name) > ShortStringMax:
			return cannotChange(q, "the name of an argument must have 1 to 255 bytes")
		case slices.Contains(names[:i], name):
			return cannotChange(q, "the change names the argument '"+name+"' more than once")
		case isPresent || queuearg.Argument(name).Name != "":
		case i < len(change.Unset) && strings.Contains(name, "="):
			bareName, _, _ := strings.Cut(name, "=")
			return cannotChange(q, "to remove an argument, give only its name: '"+bareName+"', not '"+name+"'")
		case whyNoArgument(name) != "":
			return cannotChange(q, "'"+name+"' is not an argument of a queue. "+whyNoArgument(name))
		case intendedName(name) != "":
			return cannotChange(q, "there is no argument '"+name+"'. Did you mean '"+intendedName(name)+"'?")
		}
	}
	return nil
}

// whyNoArgument returns the advice for a name that Warren knows as a flag of a queue or only as a policy key, or "".
func whyNoArgument(name string) string {
	normalized := normalizeKey(name)
	row := queuearg.PolicyKey(normalized)
	switch {
	case normalized == "durable":
		return `To make a transient queue durable, use --durable, or "durable": true beside the arguments. A durable queue stays durable`
	case normalized == "auto-delete", normalized == "exclusive":
		return "It is a flag that cannot change. Declare a new queue, and use move_messages"
	case row.Name == "" || row.IsArgument():
		return ""
	case row.Support == queuearg.Ignored: // old programs declare x-ha-mode, and a policy would have no effect either
		return ""
	}
	return "It is a policy key, so use set_policy"
}

// mistypedEditsMax is small, because programs have arguments of their own.
const mistypedEditsMax = 2

// intendedName returns the argument that an unknown name probably means, or "".
func intendedName(unknown string) string {
	normalized := "x-" + normalizeKey(unknown)
	intended, fewestEdits := "", mistypedEditsMax+1
	for row := range queuearg.All() {
		edits := typo.Edits(normalized, row.Name)
		if row.IsArgument() && edits < fewestEdits {
			intended, fewestEdits = row.Name, edits
		}
	}
	return intended
}

// changeArgs returns the arguments after a change. The others keep their order and their original forms.
func changeArgs(args mq.Table, change mq.QueueChange) mq.Table {
	args, given := meta.CutGiven(args)
	set, setGiven := meta.CutGiven(change.Set)
	isChanged := func(f mq.Field) bool {
		_, isSet := set.Get(f.Key)
		return isSet || slices.Contains(change.Unset, f.Key)
	}

	args = slices.Concat(slices.DeleteFunc(slices.Clone(args), isChanged), set)
	given = slices.Concat(slices.DeleteFunc(slices.Clone(given), isChanged), setGiven)
	return meta.WithGiven(args, given)
}

// checkChangedArgs checks that the arguments may change, and that a queue could be declared like next.
func checkChangedArgs(q, next *meta.Queue) error {
	var changed []string
	for _, d := range meta.CompareDeclarations(true, q.Args, true, next.Args) {
		changed = append(changed, d.Name)
	}
	for _, name := range changed {
		if reason := queuearg.Argument(name).Fixed; reason != "" {
			return cannotChange(q, name+" is fixed, because "+reason+". Declare a new queue, and use move_messages")
		}
	}
	if q.Type() != next.Type() { // other than classic and quorum, types compare as different
		return cannotChange(q, "x-queue-type needs no change, because the types classic and quorum accept each other's declarations. Leave it out")
	}

	// An older build has stored some arguments without checking them. They stay, and must stay without effect.
	wasChecked := ToCheck(mq.QueueDeclare{Args: q.Args, KeepsInvalidArgs: true})
	checked := slices.DeleteFunc(slices.Clone(next.Args), func(f mq.Field) bool {
		_, wasValid := wasChecked.Get(f.Key)
		return !wasValid && !slices.Contains(changed, f.Key)
	})
	if awakened := findAwakened(q, next); awakened != "" {
		return cannotChange(q, awakened+" has had no effect so far, and this change would give it one. Declare a new queue, and use move_messages")
	}
	for _, f := range checked {
		if fault := explainFault(f, checked); fault != "" {
			return cannotChange(q, fault)
		}
	}

	d := meta.QueueDeclare{VHost: q.VHost, Name: q.Name, Durable: next.Durable, Args: checked}
	return cmp.Or(CheckQueue(q.VHost, q.Name, checked), CheckAtomic(&d), CheckKeepAcks(&d))
}

// findAwakened returns a fixed argument that has an effect on next, but none on q.
func findAwakened(q, next *meta.Queue) string {
	switch {
	case GroupHeader(q.Args) == "" && GroupHeader(next.Args) != "":
		return queuearg.GroupHeader
	case AtomicTransactions(q.Args) && q.Durable != next.Durable:
		return queuearg.AtomicTransactions
	}
	return ""
}

// IsAlwaysSingleActive reports whether each declaration that a queue accepts has a single active consumer. Only then can
// all its clients know that they may not get messages, or consume exclusively.
func IsAlwaysSingleActive(q *meta.Queue) bool {
	lacksIt := func(f mq.FormerDeclaration) bool { return !declaresSingleActive(f.Args) }
	return SingleActive(q) && !slices.ContainsFunc(q.Former, lacksIt)
}
