package definitions

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"warren/fsm/meta"
	"warren/internal/jsonnumber"
	"warren/management/api"
	"warren/mq"
	"warren/mq/queuearg"
)

// Tools such as Terraform compare the arguments that they read with those that they sent, and replace a queue
// if they differ. But a text such as "5" or "90min" must be stored in RabbitMQ's form, and a queue without a
// type gets its vhost's default type. The stored values therefore carry an annotation that records the form
// in which they were given. The annotation is a table with each such text, and a nil value for an omitted
// queue type.

const (
	queueTypeKey = "x-queue-type"
	// annotationField is the JSON key of the annotation in a file. It is separate from the values, so that
	// RabbitMQ and older releases can import them.
	annotationField = "as_given"
)

// typedRow returns the row of a queue argument, or of a policy key if prefix is empty, whose value may be given as a text.
func typedRow(key, prefix string) (row queuearg.Row, ok bool) {
	key, hasPrefix := strings.CutPrefix(key, prefix)
	row = queuearg.Argument("x-" + key)
	return row, hasPrefix && row.IsTyped() && !row.Exact
}

// readTexts returns a copy of t in which the typed keys have their stored values, and the texts that were given for them.
// Only keys that start with prefix are considered. An unreadable text stays, and fails validation.
func readTexts(t mq.Table, prefix string) (values, annotation mq.Table) {
	values = slices.Clone(t)
	for i, f := range values {
		row, isTyped := typedRow(f.Key, prefix)
		if !isTyped {
			continue
		}

		switch v := f.Value.(type) {
		case string:
			if stored, err := row.Read(v); err == nil && stored != v {
				values[i].Value, annotation = stored, append(annotation, f)
			}
		case float64:
			if n, err := jsonnumber.ParseInt(strconv.FormatFloat(v, 'f', -1, 64)); err == nil && row.Type == queuearg.Integer {
				values[i].Value = n
			}
		}
	}
	return values, annotation
}

// isSpellingOf reports whether given is a text that means a stored value.
func isSpellingOf(given any, row queuearg.Row, stored any) bool {
	text, isText := given.(string)
	if n, isInteger := mq.Int(stored); isInteger {
		stored = n
	}

	meant, err := row.Read(text)
	return isText && err == nil && meant == stored
}

// validAnnotations returns the entries of annotation that agree with values, in the order of values. An
// annotation can come from an edited file or from a client, so it is not trusted. Both tables may be long and
// may repeat keys. To stay linear, the function searches the annotation only once for each of the few keys
// that can be annotated.
func validAnnotations(values, annotation mq.Table) (valid mq.Table) {
	var seen []string
	for _, f := range values {
		row, isTyped := typedRow("x-"+strings.TrimPrefix(f.Key, "x-"), "x-")
		if f.Key != queueTypeKey && !isTyped || slices.Contains(seen, f.Key) {
			continue
		}
		seen = append(seen, f.Key)
		v, annotated := annotation.Get(f.Key)
		if annotated && (f.Key == queueTypeKey && v == nil || isTyped && isSpellingOf(v, row, f.Value)) {
			valid = append(valid, mq.Field{Key: f.Key, Value: v})
		}
	}
	return valid
}

// restoreOriginalForm returns values in the form in which they were given.
func restoreOriginalForm(values, annotation mq.Table) (out mq.Table) {
	annotation = validAnnotations(values, annotation)
	for _, f := range values {
		if v, annotated := annotation.Get(f.Key); !annotated {
			out = append(out, f)
		} else if v != nil {
			out = append(out, mq.Field{Key: f.Key, Value: v})
		}
	}
	return out
}

// GivenArguments returns the arguments of a queue in the form in which they were given.
func GivenArguments(q *meta.Queue) mq.Table { return restoreOriginalForm(meta.CutGiven(q.Args)) }

// GivenDefinition returns the definition of a policy in the form in which it was given.
func GivenDefinition(p *meta.Policy) mq.Table { return restoreOriginalForm(p.Definition, p.Given) }

// annotationJSON returns the annotation of some values for a file, or nil.
func annotationJSON(values, annotation mq.Table) json.RawMessage {
	if annotation = validAnnotations(values, annotation); len(annotation) == 0 {
		return nil
	}
	return api.Properties(annotation)
}

// annotate returns the values of t in their stored form, and their annotation, which includes the valid
// entries of fileAnnotation.
func annotate(t mq.Table, prefix string, fileAnnotation mq.Table) (values, annotation mq.Table) {
	values, annotation = readTexts(t, prefix)
	return values, validAnnotations(values, append(annotation, fileAnnotation...))
}

// QueueArguments returns the arguments to declare a queue with, from those that an operator gave.
func QueueArguments(v *meta.View, vhost string, args mq.Table) mq.Table {
	return queueArguments(args, nil, defaultsToQuorum(v.VHost(vhost)))
}

func defaultsToQuorum(h *meta.VHost) bool { return h != nil && h.DefaultQueueType == "quorum" }

func defaultsToStream(h *meta.VHost) bool { return h != nil && h.DefaultQueueType == "stream" }

// queueArguments returns the arguments to declare a queue with, including their annotation. addsDefaultType
// is true if the broker adds a missing queue type.
func queueArguments(args, fileAnnotation mq.Table, addsDefaultType bool) mq.Table {
	args, embeddedAnnotation := meta.CutGiven(args) // an older build exports the annotation among the arguments
	values, annotation := annotate(args, "x-", append(fileAnnotation, embeddedAnnotation...))
	if _, hasType := values.Get(queueTypeKey); addsDefaultType && !hasType {
		annotation = append(annotation, mq.Field{Key: queueTypeKey})
	}
	return meta.WithGiven(values, annotation)
}

// queueArguments reads the arguments of a queue in a file. Warren writes a Boolean as such, so a text in its place is
// one that an early release has stored without effect. It must not gain one.
func (p *Plan) queueArguments(r *record, addsDefaultType bool) mq.Table {
	given := p.readArguments(r)
	values, annotation := meta.CutGiven(queueArguments(given, r.table(annotationField), addsDefaultType))

	for i, f := range values {
		text, _ := given.Get(f.Key)
		if p.fromWarren && isText(text) && queuearg.Argument(f.Key).Type == queuearg.Boolean {
			values[i].Value = text
			annotation = slices.DeleteFunc(annotation, func(a mq.Field) bool { return a.Key == f.Key })
		}
	}
	return meta.WithGiven(values, annotation)
}

// PolicyDefinition returns a policy's Definition and Given, from the definition that an operator gave.
func PolicyDefinition(definition mq.Table) (values, annotation mq.Table) {
	return annotate(definition, "", nil)
}
