package objects

import (
	"bufio"
	"io"
	"math"
	"strconv"
	"strings"
)

// writer writes samples. Write errors, which mean that the client disconnected, are left in the bufio.Writer.
type writer struct {
	w        *bufio.Writer
	prefix   string // of metric names
	line     []byte
	labelBuf []byte
}

// bufferBytes is how much is written at once.
const bufferBytes = 64 << 10

func newWriter(w io.Writer, prefix string) *writer {
	return &writer{w: bufio.NewWriterSize(w, bufferBytes), prefix: prefix}
}

// withWarrenPrefix returns the writer for metrics that RabbitMQ does not have, whose names begin with warren.
func (w *writer) withWarrenPrefix() *writer {
	return &writer{w: w.w, prefix: strings.Replace(w.prefix, plainPrefix, "warren_", 1)}
}

// writeHeader starts a metric. All its samples must follow directly.
func (w *writer) writeHeader(name, kind, help string) {
	w.line = append(w.line[:0], "# TYPE "...)
	w.line = append(append(append(append(w.line, w.prefix...), name...), ' '), kind...)
	w.line = append(append(append(append(w.line, "\n# HELP "...), w.prefix...), name...), ' ')
	w.line = append(append(w.line, help...), '\n')
	w.w.Write(w.line)
}

// writeSample writes a value with labels, given as alternating names and values.
func (w *writer) writeSample(name string, value uint64, labels ...string) {
	w.writeUint(name, appendLabels(nil, labels), value)
}

func (w *writer) writeUint(name string, labels []byte, value uint64) {
	w.line = append(append(append(w.line[:0], w.prefix...), name...), labels...)
	w.line = strconv.AppendUint(append(w.line, ' '), value, 10)
	w.w.Write(append(w.line, '\n'))
}

// writeFloat writes nothing for a value that is absent.
func (w *writer) writeFloat(name string, labels []byte, value float64) {
	switch {
	case value == absentValue:
	case value >= 0 && value < 1<<53 && value == math.Trunc(value): // fast path for the common case
		w.writeUint(name, labels, uint64(value))
	default:
		w.line = append(append(append(w.line[:0], w.prefix...), name...), labels...)
		w.line = strconv.AppendFloat(append(w.line, ' '), value, 'g', -1, 64)
		w.w.Write(append(w.line, '\n'))
	}
}

// table buffers the metric values of many objects, because the format requires the output to be grouped by
// metric. It is designed for a million samples.
type table[T any] struct {
	metrics   []metric[T]
	labels    []byte // of all objects, concatenated
	labelEnds []int  // end offset in labels, for each object
	values    []float64
}

func newTable[T any](metrics []metric[T]) *table[T] { return &table[T]{metrics: metrics} }

func (t *table[T]) add(object *T, labels ...string) {
	t.labels = appendLabels(t.labels, labels)
	t.labelEnds = append(t.labelEnds, len(t.labels))
	for i := range t.metrics {
		t.values = append(t.values, t.metrics[i].value(object))
	}
}

func (t *table[T]) write(w *writer) {
	for i, m := range t.metrics {
		w.writeHeader(m.name, m.kind, m.help)
		for j := range t.labelEnds {
			w.writeFloat(m.name, t.labelsOf(j), t.values[j*len(t.metrics)+i])
		}
	}
}

func (t *table[T]) labelsOf(i int) []byte {
	start := 0
	if i > 0 {
		start = t.labelEnds[i-1]
	}
	return t.labels[start:t.labelEnds[i]]
}

func appendLabels(dst []byte, labels []string) []byte {
	for i := 0; i < len(labels); i += 2 {
		sep := byte(',')
		if i == 0 {
			sep = '{'
		}
		dst = append(append(append(dst, sep), labels[i]...), '=', '"')
		dst = append(appendEscaped(dst, labels[i+1]), '"')
	}
	if len(labels) > 0 {
		dst = append(dst, '}')
	}
	return dst
}

// appendEscaped appends a label value. It escapes quotes, backslashes and newlines, and replaces invalid
// UTF-8.
func appendEscaped(dst []byte, s string) []byte {
	if !strings.ContainsAny(s, "\"\\\n") {
		return append(dst, strings.ToValidUTF8(s, "\uFFFD")...)
	}
	for _, c := range []byte(strings.ToValidUTF8(s, "\uFFFD")) {
		switch c {
		case '"', '\\':
			dst = append(dst, '\\', c)
		case '\n':
			dst = append(dst, '\\', 'n')
		default:
			dst = append(dst, c)
		}
	}
	return dst
}
