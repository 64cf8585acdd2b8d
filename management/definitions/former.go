package definitions

import (
	"fmt"

	"warren/fsm/meta"
	"warren/mq"
)

// FormerField is the JSON key of the earlier declarations that a changed queue still accepts. It is beside the
// arguments, where RabbitMQ ignores it.
const FormerField = "former_declarations"

type formerDefinition struct {
	Durable bool `json:"durable"`
	arguments
	ReplacedMs int64 `json:"replaced_at"`
	LastUsedMs int64 `json:"last_used_at,omitempty"`
}

func (d *File) exportFormer(q *meta.Queue) (all []formerDefinition) {
	for _, f := range q.Former {
		args, _ := meta.CutGiven(f.Args)
		all = append(all, formerDefinition{f.Durable, d.exportArguments(args), f.ReplacedMs, f.LastUsedMs})
	}
	return all
}

// readFormer returns the former declarations for a new queue.
func (p *Plan) readFormer(r *record) (all []mq.FormerDeclaration) {
	for _, entry := range r.records(FormerField) {
		args, _ := readTexts(p.readArguments(entry), "x-")
		all = append(all, mq.FormerDeclaration{
			Durable:    entry.flag("durable", true),
			Args:       args,
			ReplacedMs: max(0, entry.integer("replaced_at", 0)),
			LastUsedMs: max(0, entry.integer("last_used_at", 0)),
		})
	}

	if len(all) > meta.FormerMax {
		r.addTypeError(FormerField, fmt.Sprintf("a list of at most %d objects", meta.FormerMax))
	}
	return all
}
