package erlang

import (
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

const depthMax = 64

// SyntaxError is an error in the text of a term. Its message quotes none of the text, which may
// contain passwords.
type SyntaxError struct {
	Line, Offset int // Line is 1-based; Offset is 0-based, in bytes
	Err          error
}

func (e *SyntaxError) Error() string { return e.Err.Error() }

// Parse parses a single term, optionally followed by a period. Errors are of type *SyntaxError.
func Parse(text string) (Term, error) { return ParseNested(text, depthMax) }

// ParseNested is Parse for a term that may be nested up to the given depth.
func ParseNested(text string, depth int) (Term, error) {
	p := &parser{text: text, depthMax: depth}
	t, err := p.parseTerm(depth)
	if err == nil {
		p.accept(".")
		if !p.atEnd() {
			err = errors.New("unexpected text after the end of the term")
		}
	}
	return t, p.syntaxError(err)
}

// ParseAll parses terms separated by white space, as on a command line. It returns none for a text with only
// comments.
func ParseAll(text string) (terms []Term, err error) {
	p := &parser{text: text, depthMax: depthMax}
	for !p.atEnd() {
		t, err := p.parseTerm(depthMax)
		if err != nil {
			return nil, p.syntaxError(err)
		}
		terms = append(terms, t)
	}
	return terms, nil
}

type parser struct {
	text     string
	pos      int
	depthMax int

	countedPos, lineBreaks int // text[:countedPos] contains lineBreaks line breaks
}

func (p *parser) syntaxError(err error) error {
	if err == nil {
		return nil
	}
	return &SyntaxError{p.line(), p.pos, err}
}

func (p *parser) line() int {
	p.lineBreaks += strings.Count(p.text[p.countedPos:p.pos], "\n")
	p.countedPos = p.pos
	return p.lineBreaks + 1
}

func (p *parser) rest() string { return p.text[p.pos:] }

// skipSpace skips white space and comments.
func (p *parser) skipSpace() {
	for p.pos < len(p.text) {
		switch c := p.text[p.pos]; {
		case c <= ' ':
			p.pos++
		case strings.HasPrefix(p.rest(), "\u00a0"): // white space in Erlang, and common in text from web pages
			p.pos += len("\u00a0")
		case c == '%':
			if end := strings.IndexByte(p.rest(), '\n'); end >= 0 {
				p.pos += end
			} else {
				p.pos = len(p.text)
			}
		default:
			return
		}
	}
}

func (p *parser) atEnd() bool { p.skipSpace(); return p.pos == len(p.text) }

// accept consumes s if it is the next token.
func (p *parser) accept(s string) bool {
	p.skipSpace()
	if !strings.HasPrefix(p.rest(), s) {
		return false
	}
	p.pos += len(s)
	return true
}

// match consumes and returns the text that the anchored expression re matches.
func (p *parser) match(re *regexp.Regexp) string {
	found := re.FindString(p.rest())
	p.pos += len(found)
	return found
}

func (p *parser) parseTerm(depth int) (t Term, err error) {
	p.skipSpace()
	t.Line = p.line()
	parseElement := func() (Term, error) { return p.parseTerm(depth - 1) }
	switch {
	case depth == 0:
		return t, fmt.Errorf("the term is nested more than %d levels deep", p.depthMax)
	case p.accept("{"):
		t.Kind = Tuple
		t.Parts, err = p.parseSequence("}", parseElement)
	case p.accept("["):
		t.Kind = List
		t.Parts, err = p.parseSequence("]", parseElement)
	case p.accept("#{"):
		t.Kind = Map
		t.Parts, err = p.parseSequence("}", func() (Term, error) { return p.parseMapEntry(depth - 1) })
	case p.accept("<<"):
		t.Kind = String
		t.Text, err = p.parseBinary()
	case p.accept(`"`), p.accept(`~"`):
		t.Kind = String
		t.Text, err = p.parseStrings()
	case p.accept("'"):
		t.Text, err = p.parseQuoted('\'')
	case strings.HasPrefix(p.rest(), "(") || numberPattern.MatchString(p.rest()):
		t.Kind = Number
		t.Text, err = p.parseSum(depth)
	default:
		t.Kind, t.Text, err = p.parseUnquoted()
	}
	return t, err
}

// parseSequence parses comma-separated elements, and the closing bracket.
func (p *parser) parseSequence(end string, element func() (Term, error)) (terms []Term, err error) {
	if p.accept(end) {
		return nil, nil
	}
	for {
		t, err := element()
		if err != nil {
			return nil, err
		}
		terms = append(terms, t)
		if p.accept(end) {
			return terms, nil
		}
		if !p.accept(",") {
			return nil, fmt.Errorf(`expected "," or %q`, end)
		}
	}
}

func (p *parser) parseMapEntry(depth int) (Term, error) {
	key, err := p.parseTerm(depth)
	if err != nil {
		return key, err
	}
	if !p.accept("=>") {
		return key, errors.New(`expected "=>" after a map key`)
	}
	value, err := p.parseTerm(depth)
	return Term{Kind: Tuple, Parts: []Term{key, value}, Line: key.Line}, err
}

// parseBinary parses the rest of a binary that consists of strings and integers.
func (p *parser) parseBinary() (string, error) {
	var out strings.Builder
	_, err := p.parseSequence(">>", func() (Term, error) {
		if p.accept(`"`) {
			text, err := p.parseStrings()
			out.WriteString(text)
			p.accept("/utf8")
			return Term{}, err
		}
		b, err := p.parseIntegerSegment()
		out.Write(b)
		return Term{}, err
	})
	return out.String(), err
}

// parseIntegerSegment parses a byte, or a number with its size in bits and byte order, as in 5000:32/little.
// The native order is assumed to be little-endian.
func (p *parser) parseIntegerSegment() ([]byte, error) {
	digits, bits := p.match(numberPattern), 8
	if p.accept(":") {
		bits, _ = strconv.Atoi(p.match(numberPattern)) // 0 is refused below
	}
	n, err := strconv.ParseUint(digits, 10, bits)
	if err != nil || bits == 0 || bits%8 != 0 {
		return nil, errors.New(`invalid binary: expected the form <<"text">>`)
	}
	if p.accept("/native") || p.accept("/little") {
		return binary.LittleEndian.AppendUint64(nil, n)[:bits/8], nil
	}
	p.accept("/big")
	return binary.BigEndian.AppendUint64(nil, n)[8-bits/8:], nil
}

// parseStrings parses the rest of a string, and concatenates adjacent ones.
func (p *parser) parseStrings() (string, error) {
	if strings.HasPrefix(p.rest(), `""`) {
		return "", errors.New(`triple-quoted strings are not supported: use "text" with backslash escapes`)
	}
	var out strings.Builder
	for more := true; more; more = p.accept(`"`) {
		text, err := p.parseQuoted('"')
		if err != nil {
			return "", err
		}
		out.WriteString(text)
	}
	return out.String(), nil
}

// parseQuoted parses up to the closing quote.
func (p *parser) parseQuoted(end byte) (string, error) {
	var out strings.Builder
	begin := p.pos
	for p.pos < len(p.text) {
		c := p.text[p.pos]
		p.pos++
		switch {
		case c == end:
			return out.String(), nil
		case c != '\\':
			out.WriteByte(c)
		default:
			out.WriteString(unescape(p.match(escapePattern)))
		}
	}
	p.pos = begin
	return "", errors.New("missing closing quote")
}

var (
	escapePattern   = regexp.MustCompile(`^(?:[0-7]{1,3}|x[0-9A-Fa-f]{2}|x\{[0-9A-Fa-f]{1,6}\}|\^[A-Za-z]|[bdefnrstv\\"'])`)
	wordPattern     = regexp.MustCompile(`^[A-Za-z0-9_@]+`)
	numberPattern   = regexp.MustCompile(`^[-+]?[0-9][0-9_]*(?:#[0-9A-Za-z_]+|\.[0-9]+(?:[eE][-+]?[0-9]+)?)?\b`)
	functionPattern = regexp.MustCompile(`^fun\s+\w+:\w+/[0-9]+`)
)

// unescape returns the character for an escape sequence. An empty sequence means that the backslash precedes
// an ordinary character, and has no effect.
func unescape(sequence string) string {
	if sequence == "" {
		return ""
	}
	if i := strings.Index(`bdefnrstv\"'`, sequence); i >= 0 {
		return "\b\x7f\x1b\f\n\r \t\v\\\"'"[i : i+1]
	}
	if sequence[0] == '^' {
		return string(rune(sequence[1] & 31))
	}
	base := 8
	if sequence[0] == 'x' {
		base = 16
	}
	code, _ := strconv.ParseInt(strings.Trim(sequence, "x{}"), base, 32) // escapePattern has checked the digits
	return string(rune(code))
}

// parseUnquoted parses a function reference or an atom.
func (p *parser) parseUnquoted() (Kind, string, error) {
	if text := p.match(functionPattern); text != "" {
		return Function, strings.TrimSpace(text[len("fun"):]), nil
	}
	if text := p.match(wordPattern); text != "" {
		return Atom, text, nil
	}
	return Atom, "", errors.New("expected a value, such as an atom, number, string, tuple or list")
}
