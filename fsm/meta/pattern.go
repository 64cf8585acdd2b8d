package meta

import (
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"
)

// Pattern is the regular expression of a policy or a permission. Such expressions are written for RabbitMQ,
// which uses PCRE. Go's engine always runs in linear time, but has no look-around. Look-around at the very
// start or end of a name is therefore compiled as a separate condition.
type Pattern struct {
	prefix              string           // literal prefix of every match; rejects most names cheaply
	required, forbidden []*regexp.Regexp // expressions that must match, and that must not
}

// CompilePattern compiles a regular expression. The result depends only on the text, so all replicas agree.
func CompilePattern(text string) (*Pattern, error) {
	re, err := regexp.Compile(text)
	if err == nil {
		return &Pattern{prefix: literalPrefix(text), required: []*regexp.Regexp{re}}, nil
	}
	if p := compileLookAround(text); p != nil {
		return p, nil
	}
	return nil, err
}

// PatternBytesMax bounds the text of a new expression.
const PatternBytesMax = 4096

// patternSizeMax bounds the elements of an expression after its counted repetitions are expanded. Compiling
// takes about 100 bytes per element, and a text of 3 kB can have three million.
const patternSizeMax = 1 << 15

// CheckPatternSize rejects an expression that is malformed or takes too much memory to compile. It is for new
// input only: CompilePattern must keep accepting every stored expression.
func CheckPatternSize(text string) error {
	re, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		// Count a look-around as a plain group.
		groups := strings.NewReplacer("(?=", "(?:", "(?!", "(?:", "(?<=", "(?:", "(?<!", "(?:")
		if re, _ = syntax.Parse(groups.Replace(text), syntax.Perl); re == nil {
			return err
		}
	}
	if size := expandedSize(re); size > patternSizeMax {
		return fmt.Errorf("its repetitions expand to %d elements, the limit is %d: use * or + instead of counts", size, patternSizeMax)
	}
	return nil
}

// expandedSize returns the number of elements of re after its counted repetitions are expanded. The result
// cannot overflow, because the parser limits the product of nested counts to 1000.
func expandedSize(re *syntax.Regexp) int {
	size := 1
	if re.Op == syntax.OpLiteral {
		size = len(re.Rune)
	}
	for _, sub := range re.Sub {
		size += expandedSize(sub)
	}
	if re.Op == syntax.OpRepeat {
		size *= max(1, re.Min, re.Max)
	}
	return size
}

// MatchString reports whether the expression matches anywhere in name. A nil Pattern matches nothing.
func (p *Pattern) MatchString(name string) bool {
	if p == nil || !strings.HasPrefix(name, p.prefix) {
		return false
	}
	for _, re := range p.required {
		if !re.MatchString(name) {
			return false
		}
	}
	for _, re := range p.forbidden {
		if re.MatchString(name) {
			return false
		}
	}
	return true
}

// literalPrefix returns a string with which every matching name begins.
func literalPrefix(text string) string {
	re, err := syntax.Parse(text, syntax.Perl)
	if err != nil || re.Op != syntax.OpConcat || re.Sub[0].Op != syntax.OpBeginText {
		return ""
	}
	if first := re.Sub[1]; first.Op == syntax.OpLiteral && first.Flags&syntax.FoldCase == 0 {
		return string(first.Rune)
	}
	return ""
}

var (
	leadingFlags = regexp.MustCompile(`^\(\?[is]+\)`)
	otherFlags   = regexp.MustCompile(`\(\?[a-zA-Z-]+[:)]`)
	// notContainingIdiom matches the start of the idiom ^((?!…).)*$.
	notContainingIdiom = regexp.MustCompile(`^\^\((\?:)?\(\?!`)
)

// compileLookAround compiles ^(?!…)…, ^(?=…)…, …(?<!…)$ and …(?<=…)$, with any number of
// assertions, and ^((?!…).)*$. It returns nil for any other expression.
func compileLookAround(text string) *Pattern {
	flags := leadingFlags.FindString(text)
	text = text[len(flags):]
	if otherFlags.MatchString(text) || strings.Contains(text, `\Q`) {
		return nil // these can change the meaning of ^, $ and parentheses
	}
	p := &Pattern{}
	if start := notContainingIdiom.FindString(text); start != "" {
		inner, rest := splitGroup(text, len(start))
		if rest != ".)*$" && rest != ".)+$" || !p.addCondition(flags, "(?:"+inner+")", true) || p.forbidden[0].MatchString("") {
			return nil
		}
		return p.withRemainder(flags, "^."+rest[2:])
	}
	if strings.HasPrefix(text, "^") {
		for {
			negated := strings.HasPrefix(text[1:], "(?!")
			if !negated && !strings.HasPrefix(text[1:], "(?=") {
				break
			}
			inner, rest := splitGroup(text, len("^(?!"))
			if !p.addCondition(flags, "^(?:"+inner+")", negated) {
				return nil
			}
			text = "^" + rest
		}
	}
	for {
		at := strings.LastIndex(text, "(?<")
		if at < 0 || at+4 > len(text) || text[at+3] != '!' && text[at+3] != '=' {
			break
		}
		inner, rest := splitGroup(text, at+len("(?<!"))
		if rest != "$" || !p.addCondition(flags, "(?:"+inner+")$", text[at+3] == '!') {
			return nil
		}
		text = text[:at] + "$"
	}
	if hasTopLevelAlternation(text) {
		return nil // the assertions would apply to only one alternative
	}
	return p.withRemainder(flags, text)
}

// addCondition adds a condition and reports whether it compiles.
func (p *Pattern) addCondition(flags, text string, negated bool) bool {
	re, err := regexp.Compile(flags + text)
	if negated {
		p.forbidden = append(p.forbidden, re)
	} else {
		p.required = append(p.required, re)
	}
	return err == nil
}

// withRemainder adds the expression without its look-around. It returns nil if that does not compile.
func (p *Pattern) withRemainder(flags, text string) *Pattern {
	if !p.addCondition(flags, text, false) {
		return nil
	}
	return p
}

// splitGroup returns the contents of the group that is open at from, and the text after it. If the group is
// unclosed or quantified, both results are invalid expressions.
func splitGroup(text string, from int) (inner, rest string) {
	end := from + indexTopLevel(text[from:], ')')
	if end < from || end+1 < len(text) && strings.ContainsRune("*+?{", rune(text[end+1])) {
		return "(", "("
	}
	return text[from:end], text[end+1:]
}

func hasTopLevelAlternation(text string) bool { return indexTopLevel(text, '|') >= 0 }

// indexTopLevel returns the index of the first c outside groups, classes and escapes, or -1.
func indexTopLevel(text string, c byte) int {
	depth, inClass := 0, false
	for i := 0; i < len(text); i++ {
		switch b := text[i]; {
		case b == '\\':
			i++
		case inClass:
			inClass = b != ']'
		case b == c && depth == 0:
			return i
		case b == '[':
			inClass = true
			if strings.HasPrefix(text[i+1:], "^") {
				i++
			}
			if strings.HasPrefix(text[i+1:], "]") { // a leading ] is a literal
				i++
			}
		case b == '(':
			depth++
		case b == ')':
			depth--
		}
	}
	return -1
}
