package definitions

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
	"warren/mq/queuearg"
)

// Tools such as Terraform compare the arguments that they read with those that they sent, and replace a queue
// if they differ. But an integer that is sent as a string must be stored as a number, and a queue without a
// type gets its vhost's default type. The stored values therefore carry an annotation that records the form
// in which they were given. The annotation is a table with the original string of each such integer, and a
// nil value for an omitted queue type.

const (
	queueTypeKey = "x-queue-type"
	// annotationField is the JSON key of the annotation in a file. It is separate from the values, so that
	// RabbitMQ and older releases can import them.
	annotationField = "as_given"
)

// isIntegerKey reports whether a policy key, or the queue argument "x-" + key, has an integer value.
func isIntegerKey(key string) bool {
	row := queuearg.Argument("x-" + key)
	return row.Type == queuearg.Integer && !row.Exact
}

// normalizeIntegers returns a copy of t in which the integer keys have integer values, and the strings that
// were given for them. Only keys that start with prefix are considered.
func normalizeIntegers(t mq.Table, prefix string) (values, annotation mq.Table) {
	values = slices.Clone(t)
	for i, f := range values {
		if key, ok := strings.CutPrefix(f.Key, prefix); !ok || !isIntegerKey(key) {
			continue
		}
		switch v := f.Value.(type) {
		case string:
			if n, ok := parseInteger(v); ok {
				values[i].Value, annotation = n, append(annotation, f)
			}
		case float64:
			if n, ok := parseInteger(strconv.FormatFloat(v, 'f', -1, 64)); ok {
				values[i].Value = n
			}
		}
	}
	return values, annotation
}

// validAnnotations returns the entries of annotation that agree with values, in the order of values. An
// annotation can come from an edited file or from a client, so it is not trusted. Both tables may be long and
// may repeat keys. To stay linear, the function searches the annotation only once for each of the few keys
// that can be annotated.
func validAnnotations(values, annotation mq.Table) (valid mq.Table) {
	var seen []string
	for _, f := range values {
		if f.Key != queueTypeKey && !isIntegerKey(strings.TrimPrefix(f.Key, "x-")) || slices.Contains(seen, f.Key) {
			continue
		}
		seen = append(seen, f.Key)
		v, annotated := annotation.Get(f.Key)
		n, isInt := mq.Int(f.Value)
		m, isText := parseInteger(v)
		if annotated && (f.Key == queueTypeKey && v == nil || f.Key != queueTypeKey && isInt && isText && m == n) {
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
	values, annotation = normalizeIntegers(t, prefix)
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

// PolicyDefinition returns a policy's Definition and Given, from the definition that an operator gave.
func PolicyDefinition(definition mq.Table) (values, annotation mq.Table) {
	return annotate(definition, "", nil)
}
