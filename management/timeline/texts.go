package timeline

import (
	"cmp"
	"strings"

	"warren/management/diagnosis"
)

// templates has the text for each kind and reason. Each is a key in management/page/files/chinese/timeline.js.
var templates = map[string]string{
	"node started":             "{name} started.",
	"node started_after_crash": "{name} started again after a crash, a kill or a power loss.",
	"node history_damaged":     "{name} could not read a part of its history. Earlier events may be missing.",
	"node stopped":             "{name} was shut down.",
	"node unreachable":         "{name} was unreachable from {nodes}.",
	"outage no_majority":       "{name} could not reach a majority of the cluster, and could not serve its clients.",
	"outage no_leader":         "{n} {n|queue was|queues were} unavailable for lack of a leader.",
	"outage all_down":          "All nodes were down.",
	"alarm memory":             "{name} had a memory alarm. Publishers were blocked.",
	"alarm disk":               "{name} had a disk alarm. Publishers were blocked.",
	"consumers last_left":      "Queue {name} lost its last consumer ({n} {n|time|times}).",

	"dropped expired":                      "{n} {n|message|messages} expired in queue {name}.",
	"dropped max_length":                   "Queue {name} dropped {n} {n|message|messages} at its length limit.",
	"dropped refused":                      "Queue {name} refused {n} {n|message|messages} at its length limit.",
	"dropped rejected":                     "Consumers of {name} rejected {n} {n|message|messages}, and the queue had no dead-letter exchange.",
	"dropped delivery_limit":               "Queue {name} dropped {n} {n|message|messages} at the delivery limit.",
	"dropped purged":                       "{n} {n|message was|messages were} purged or deleted from queue {name}.",
	"dropped queue_deleted":                "Queue {name} was deleted with {n} {n|message|messages}.",
	"dropped dead_lettered":                "Queue {name} passed {n} {n|message|messages} to its dead-letter exchange.",
	"dropped dead_lettered_rejected":       "Consumers of {name} rejected {n} {n|message|messages}, which went to its dead-letter exchange.",
	"dropped dead_lettered_expired":        "{n} {n|message|messages} expired in queue {name}, and went to its dead-letter exchange.",
	"dropped dead_lettered_maxlen":         "{n} {n|message|messages} exceeded the length limit of queue {name}, and went to its dead-letter exchange.",
	"dropped dead_lettered_delivery_limit": "{n} {n|message|messages} exceeded the delivery limit of queue {name}, and went to its dead-letter exchange.",
	"dropped dead_letter_unroutable":       "Queue {name} lost {n} dead {n|letter|letters}: its dead-letter exchange was missing or had no matching binding.",
	"dropped dead_letter_cycle":            "Queue {name} dropped {n} dead {n|letter|letters} to end a cycle: no consumer had rejected {n|it|them} on the way round.",
	"dropped dead_letter_destination_full": "Queue {name} lost {n} dead {n|letter|letters}: the destination was full.",
	"dropped unroutable":                   "Exchange {name} dropped {n} {n|message|messages} that matched no queue.",
	"dropped returned":                     "Exchange {name} returned {n} {n|message|messages} that matched no queue.",

	"dropped no_exchange":    "The publish by {user} was refused: exchange {name} did not exist.",
	"dropped forbidden":      "The publish by {user} to exchange {name} was refused for lack of a permission.",
	"dropped invalid":        "The publish by {user} to exchange {name} was refused: the message was too large or invalid.",
	"dropped no_space":       "The publish by {user} to exchange {name} was refused for lack of space.",
	"dropped channel_closed": "The publish by {user} to exchange {name} was discarded: an earlier error had closed its channel or connection, or failed its transaction. The timeline has the errors of clients.",

	"client_error login_refused":  "A login of {user} was refused ({n} {n|time|times}).",
	"client_error stranger":       "A login of an unknown user from {user} was refused ({n} {n|time|times}).",
	"client_error access_refused": "{user} was denied {operation} ({n} {n|time|times}).",
	"client_error limit_reached":  "{operation} by {user} reached a limit ({n} {n|time|times}).",
	"client_error":                "{operation} by {user} failed ({n} {n|time|times}).",

	"queue_deleted auto_delete": "The auto-delete queue {name} deleted itself after its last consumer had left.",
	"queue_deleted unused":      "Queue {name} deleted itself, because it was unused for its x-expires period.",
	"queue_deleted exclusive":   "The exclusive queue {name} has ended.",
	"queue_deleted node_lost":   "The transient queue {name} was lost with its node.",

	"erased trash_gave_way":        "{n} {n|message|messages} of {name} gave way: {n|it was|they were} erased from the trash, because a disk was getting short of space.",
	"erased acknowledged_gave_way": "{n} acknowledged {n|message|messages} of queue {name} gave way: {n|it was|they were} erased early, because a disk was getting short of space.",
	"erased too_many_deletions":    "The trash had too many deletions, so {n} of the smallest in vhost {name} {n|was|were} erased.",

	"change trash.undo":      "{user} undid the entry of {name} in the trash.",
	"change trash.erase":     "{user} erased what the trash kept of {name}.",
	"change trash.stop_undo": "{user} stopped the undo of {name} by erasing its entry.",
	"change trash.retention": "{user} set the retention of the trash.",
	"change queue.get":       "{user} removed messages from queue {name} by getting them over HTTP.",
	"change queue.replay":    "{user} replayed acknowledged messages of queue {name}.",

	"change queue.change":        "{user} changed queue {name}.",
	"change queue.finish_change": "{user} finished the change of queue {name}.",

	"change finding.accept":   "{user} accepted findings of the kind {name}.",
	"change finding.withdraw": "{user} withdrew an acceptance of findings of the kind {name}.",

	"change command": "{user} ran the command {name}.",
	"change request": "{user} sent the request {name}.",
	"change":         "Change by {user}: {reason} {name}",

	"queued ready":          "The message is ready in queue {name}.",
	"queued unacknowledged": "A consumer of {name} holds the message, and has not acknowledged it.",
	"queued waiting":        "The message waits for a retry in queue {name}.",
	"queued leaving":        "The message is leaving queue {name}.",
	"queued acknowledged":   "The message was acknowledged, and queue {name} keeps it for a replay.",
}

// The caveats of a search. Each is a key in management/page/files/chinese/timeline.js.
const (
	TextMoreMatches  = "More messages match than are shown."
	textSilentNodes  = "The records of {names} are missing: no response."
	textUnrecorded   = "No record was kept of {n} {n|message|messages} from {names}. The latest of them left at {time} ({reason})."
	textNoQueue      = "Queue {name} was not found. Unless it has been deleted, check its name."
	textDamaged      = "Some records are missing, because a file of the history is damaged."
	textOverwritten  = "Some records of the last week were omitted for lack of space."
	textCrashed      = "A node has crashed in the last week. The records of its last seconds may be missing."
	textUnsearchable = "Streams and delayed exchanges are not searched: {names}."
	textInTrash      = "The trash has {n} {n|message|messages} from {names}. To bring {n|it|them} back: warren ctl undo {id}."
	textMoreInTrash  = "Older entries of the trash also have such messages: see warren ctl list_trash."
	textUnreadable   = "{n} {n|queue was|queues were} not searched, because you lack the read permission: {names}."
	textUnsearched   = "{n} {n|queue|queues} could not be searched to the end: {names}."
)

// describe words a subject. One that a later version has recorded is shown by its reason.
func (s *Subject) describe(v diagnosis.Values) diagnosis.Phrase {
	v["name"], v["reason"] = cmp.Or(s.Object, s.VHost), s.Reason
	template := cmp.Or(templates[string(s.Kind)+" "+s.Reason], templates[string(s.Kind)], "{name}: {reason}")
	return diagnosis.NewPhrase(template, v)
}

// Describe words a subject whose text has no values.
func (s *Subject) Describe() diagnosis.Phrase { return s.describe(diagnosis.Values{}) }

func (x *Entry) describe() diagnosis.Phrase {
	if x.first.Phrase != nil {
		return *x.first.Phrase
	}

	v := diagnosis.Values{"n": x.Count, "user": x.User, "nodes": strings.Join(x.SeenBy, ", ")}
	if x.Kind == ClientError {
		v["user"], v["operation"] = x.first.Client(), strings.TrimSpace(cmp.Or(x.Action, Request)+" "+x.Object)
	}
	if x.first.IsOfStranger() && x.Reason == diagnosis.LoginRefused {
		return diagnosis.NewPhrase(templates["client_error stranger"], v)
	}
	return x.Subject.describe(v)
}
