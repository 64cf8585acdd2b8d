package api

import (
	"encoding/json"

	"warren/fsm/meta"
	"warren/mq"
)

// QueueChange is what a change of a queue does, or would do.
type QueueChange struct {
	VHost   string       `json:"vhost"`
	Name    string       `json:"name"`
	Changes []Difference `json:"changes"`
	// Removed counts the present messages that the change drops or dead-letters. They are counted just before it.
	Removed   int64  `json:"removed"`
	RemovedTo string `json:"removed_to"` // "" if Removed is 0
	// IsUncounted is set if the leader has not responded, so that Removed may be too low.
	IsUncounted bool     `json:"uncounted,omitempty"`
	Trash       string   `json:"trash,omitempty"` // the entry that keeps those that reach no queue
	Notes       []string `json:"notes"`
	// Former has the earlier declarations that the queue accepts after the change.
	Former []FormerDeclaration `json:"former_declarations"`
}

// The values of QueueChange.RemovedTo.
const (
	RemovedToTrash              = "trash"
	RemovedToDeadLetterExchange = "dead_letter_exchange"
	RemovedToNowhere            = "nowhere"
)

// Difference is an argument, or the flag durable, before and after a change. A value that is not set is null.
type Difference struct {
	Name string          `json:"name"`
	Old  json.RawMessage `json:"old"`
	New  json.RawMessage `json:"new"`
}

// FormerDeclaration is an earlier declaration that a changed queue still accepts.
type FormerDeclaration struct {
	Durable    bool            `json:"durable"`
	Arguments  json.RawMessage `json:"arguments"`
	ReplacedMs int64           `json:"replaced_at"`
	LastUsedMs *int64          `json:"last_used_at"` // nil if no client has used it since the change
}

// FinishedQueue has the declarations that a queue no longer accepts.
type FinishedQueue struct {
	Name  string              `json:"name"`
	Ended []FormerDeclaration `json:"former_declarations"`
}

// FormerDeclarations converts the former declarations of a queue. The result is never nil.
func FormerDeclarations(former []mq.FormerDeclaration) []FormerDeclaration {
	all := []FormerDeclaration{}
	for _, f := range former {
		args, _ := meta.CutGiven(f.Args)
		d := FormerDeclaration{Durable: f.Durable, Arguments: Properties(args), ReplacedMs: f.ReplacedMs}
		if f.LastUsedMs != 0 {
			d.LastUsedMs = &f.LastUsedMs
		}
		all = append(all, d)
	}
	return all
}

// FieldJSON encodes the value of a field as Properties does.
func FieldJSON(value any) json.RawMessage {
	b, err := json.Marshal(toJSONValue(value))
	if err != nil { // see Properties
		return json.RawMessage("null")
	}
	return b
}
