package definitions

import (
	"fmt"
	"strings"

	"warren/fsm/meta"
)

// An import leaves an existing exchange as it is, and so a queue unless it updates queues. It names those that differ.

// UpdateAdvice ends the line about a queue in Plan.Unchanged.
const UpdateAdvice = "To change it, use import_definitions --update"

func (p *Plan) compareQueue(r *record, q *meta.Queue) {
	d := p.readDeclarationOf(r.withoutErrors(), q)
	differences := meta.CompareDeclarations(q.Durable, q.Args, d.Durable, d.Args)
	differences = appendIfDifferent(differences, "auto_delete", q.AutoDelete, d.AutoDelete)
	p.recordUnchanged(r, differences, UpdateAdvice)
}

func (p *Plan) compareExchange(r *record, x *meta.Exchange) {
	r = r.withoutErrors()
	args := x.Args
	if r.has("arguments") {
		args = p.readArguments(r)
		keepPresentTypes(args, x.Args)
	}

	differences := appendIfDifferent(nil, "type", x.Type, r.text("type", x.Type))
	differences = appendIfDifferent(differences, "auto_delete", x.AutoDelete, r.flag("auto_delete", x.AutoDelete))
	differences = appendIfDifferent(differences, "internal", x.Internal, r.flag("internal", x.Internal))
	differences = append(differences, meta.CompareDeclarations(x.Durable, x.Args, r.flag("durable", x.Durable), args)...)
	p.recordUnchanged(r, differences, "An exchange cannot change: declare one with another name, or delete it and import the file again")
}

// withoutErrors returns a record whose errors are dropped. An entry that is not imported must not fail the import.
func (r *record) withoutErrors() *record {
	lenient := *r
	lenient.errs = &errorList{}
	return &lenient
}

func appendIfDifferent[T comparable](all []meta.Difference, name string, present, wanted T) []meta.Difference {
	if present == wanted {
		return all
	}
	return append(all, meta.Difference{Name: name, Old: present, New: wanted})
}

func (p *Plan) recordUnchanged(r *record, differences []meta.Difference, advice string) {
	if len(differences) == 0 {
		return
	}

	var texts []string
	for _, d := range differences {
		texts = append(texts, d.String())
	}
	p.Unchanged = append(p.Unchanged, fmt.Sprintf("%s differs from the file (line %d): %s. %s", r.description, r.line, strings.Join(texts, ", "), advice))
}
