package filter

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"warren/internal/erlang"
	"warren/mq"
)

// The limits of a selector. Programs generate long lists and chains of OR, so they are wider than those of SQL.
// Arithmetic and LIKE are costly: the one lengthens integers, and the other scans a header.
const (
	selectorBytesMax  = 128 << 10
	selectorDepthMax  = 2000
	selectorCostlyMax = 200
)

// ParseSelector returns the filter for a selector of RabbitMQ's JMS client. That client translates the SQL to an
// Erlang term, so that "size > 3" arrives as
//
//	{'>',{'ident',<<"size">>},3}.
//
// The filter reads a MessageWithHeaders.
func ParseSelector(text string) (Filter, error) {
	if len(text) > selectorBytesMax {
		return Filter{}, fmt.Errorf("the selector has more than %d bytes", selectorBytesMax)
	}
	term, err := erlang.ParseNested(text, selectorDepthMax)
	if err != nil {
		return Filter{}, err
	}
	var c selectorCompiler
	condition := c.compile(term)
	if c.err != nil {
		return Filter{}, c.err
	}
	return Filter{[]expression{condition}}, nil
}

// selectorCompiler turns terms into expressions. After an error, its results must not be evaluated.
type selectorCompiler struct {
	costlyCount int
	err         error // the first one
}

func (c *selectorCompiler) failf(format string, args ...any) expression {
	if c.err == nil {
		c.err = fmt.Errorf(format, args...)
	}
	return nil
}

func (c *selectorCompiler) compile(t erlang.Term) expression {
	switch {
	case t.Is("true"), t.Is("false"):
		return constant(boolean(t.Is("true")))
	case t.Kind == erlang.String:
		return constant(value{kind: kindBytes, bytes: []byte(t.Text)})
	case t.Kind == erlang.Number:
		return c.compileNumber(t.Text)
	case t.Kind == erlang.Tuple && len(t.Parts) > 0 && t.Parts[0].Kind == erlang.Atom:
		return c.compileOperation(t.Parts[0].Text, t.Parts[1:])
	}
	return c.failf("expected a string, a number, a boolean, or a tuple that begins with an operator")
}

func (c *selectorCompiler) compileNumber(text string) expression {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return constant(integer(n))
	}
	f, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return c.failf("the number %.32s is out of range", text)
	}
	return constant(float(f))
}

func (c *selectorCompiler) compileOperation(operator string, operands []erlang.Term) expression {
	operand := func(i int) expression { return c.compile(operands[i]) }
	switch fmt.Sprint(operator, " ", len(operands)) {
	case "ident 1":
		return readHeader(c.textOf(operands[0]))
	case "not 1":
		return not(operand(0))
	case "and 2", "or 2":
		return logical(strings.ToUpper(operator), operand(0), operand(1))
	case "= 2", "<> 2", "< 2", "<= 2", "> 2", ">= 2":
		return comparison(operator, operand(0), operand(1))
	case "+ 1", "- 1":
		return arithmetic(operator, constant(integer(0)), operand(0))
	case "+ 2", "- 2", "* 2", "/ 2":
		c.countCostlyOperator()
		return arithmetic(operator, operand(0), operand(1))
	case "is_null 1":
		return isNull(operand(0))
	case "not_null 1":
		return not(isNull(operand(0)))
	case "between 3":
		return between(operand(0), operand(1), operand(2))
	case "in 2":
		return inStrings(operand(0), c.sortedStrings(operands[1]))
	case "like 3":
		c.countCostlyOperator()
		return like(operand(0), c.compilePattern(operands[1], operands[2]))
	case "not_between 3", "not_in 2", "not_like 3":
		return not(c.compileOperation(strings.TrimPrefix(operator, "not_"), operands))
	}
	return c.failf("there is no operator %.32q with %d operands", operator, len(operands))
}

func (c *selectorCompiler) textOf(t erlang.Term) string {
	if t.Kind != erlang.String {
		c.failf("a name, an item of IN, a pattern or an escape character is not a string")
	}
	return t.Text
}

func (c *selectorCompiler) countCostlyOperator() {
	c.costlyCount++
	if c.costlyCount > selectorCostlyMax {
		c.failf("the selector has more than %d arithmetic and LIKE operators", selectorCostlyMax)
	}
}

// sortedStrings returns the list of IN, in which JMS allows only strings.
func (c *selectorCompiler) sortedStrings(list erlang.Term) [][]byte {
	if list.Kind != erlang.List {
		c.failf("IN needs a list")
	}
	items := make([][]byte, len(list.Parts))
	for i, item := range list.Parts {
		items[i] = []byte(c.textOf(item))
	}
	slices.SortFunc(items, bytes.Compare)
	return items
}

func (c *selectorCompiler) compilePattern(text, escape erlang.Term) *pattern {
	characters := []rune{-1}
	if !escape.Is("no_escape") {
		characters = []rune(c.textOf(escape))
	}
	if len(characters) != 1 || utf8.RuneCountInString(text.Text) > charactersMax {
		c.failf("LIKE needs a pattern of at most %d characters, and ESCAPE exactly one character", charactersMax)
		return nil
	}
	compiled, err := parsePattern(c.textOf(text), characters[0])
	if err != nil {
		c.failf("%w", err)
	}
	return compiled
}

// MessageWithHeaders returns the Message that selectors read. Of several headers with one name, the first counts.
func MessageWithHeaders(headers mq.Table) *Message {
	m := &Message{headers: make(map[string]value, len(headers))}
	for _, f := range slices.Backward(headers) {
		m.headers[f.Key] = decodeHeader(f.Value)
	}
	return m
}

func readHeader(name string) expression {
	return func(m *Message) value { return m.headers[name] }
}

// decodeHeader converts the value of a header. Types that a JMS property cannot have are unknown.
func decodeHeader(v any) value {
	if n, ok := mq.Int(v); ok {
		return integer(n)
	}
	switch v := v.(type) {
	case bool:
		return boolean(v)
	case string:
		return value{kind: kindBytes, bytes: []byte(v)}
	case float32:
		return float(float64(v))
	case float64:
		return float(v)
	}
	return value{}
}
