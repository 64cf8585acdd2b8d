package filter

import (
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"
)

// The limits of an SQL expression, which are RabbitMQ's. They also bound the depth of the parser's recursion.
const (
	charactersMax = 4096
	tokensMax     = 200
)

// ParseSQL returns the filter for an SQL condition. Its error gives the position and the cause.
//
//	condition   = conjunction { "OR" conjunction }
//	conjunction = negation { "AND" negation }
//	negation    = "NOT" negation | predicate
//	predicate   = sum [ ( "=" | "<>" | "!=" | "<" | "<=" | ">" | ">=" ) sum
//	                  | "IS" [ "NOT" ] "NULL"
//	                  | [ "NOT" ] "LIKE" string [ "ESCAPE" string ]
//	                  | [ "NOT" ] "IN" "(" sum { "," sum } ")" ]
//	sum         = product { ( "+" | "-" ) product }
//	product     = factor { ( "*" | "/" | "%" ) factor }
//	factor      = ( "+" | "-" ) factor | "(" condition ")" | "UTC" "(" ")" | constant | identifier
func ParseSQL(sql string) (Filter, error) {
	switch {
	case !utf8.ValidString(sql):
		return Filter{}, errors.New("the expression is not UTF-8")
	case utf8.RuneCountInString(sql) > charactersMax:
		return Filter{}, fmt.Errorf("the expression has more than %d characters", charactersMax)
	}
	tokens, err := scan(sql)
	if err != nil {
		return Filter{}, err
	}
	p := parser{sql: sql, tokens: tokens}
	condition := p.parseCondition()
	if p.tokens[0].text != "" {
		p.failExpecting("an operator or the end")
	}
	if p.err != nil {
		return Filter{}, p.err
	}
	return Filter{[]expression{condition}}, nil
}

// parser parses by recursive descent. After an error it is at the end of the tokens, and its results must not
// be evaluated.
type parser struct {
	sql    string
	tokens []token // the remaining ones; never empty
	err    error   // the first one
}

func (p *parser) fail(at token, err error) {
	if p.err == nil {
		p.err, p.tokens = errorAt(p.sql, at.at, err), p.tokens[len(p.tokens)-1:]
	}
}

func (p *parser) failExpecting(what string) {
	found := "the end"
	if text := p.tokens[0].text; text != "" {
		found = fmt.Sprintf("%.32q", text)
	}
	p.fail(p.tokens[0], fmt.Errorf("expected %s, found %s", what, found))
}

// accept takes the next token and returns its text, if that is among texts. Otherwise it returns "".
func (p *parser) accept(texts ...string) string {
	i := slices.Index(texts, p.tokens[0].text)
	if i < 0 {
		return ""
	}
	p.tokens = p.tokens[1:]
	return texts[i]
}

func (p *parser) expect(text string) {
	if p.accept(text) == "" {
		p.failExpecting(text)
	}
}

// parseChain parses operands that are joined by left-associative operators.
func (p *parser) parseChain(parseOperand func() expression, join func(operator string, left, right expression) expression, operators ...string) expression {
	e := parseOperand()
	for operator := p.accept(operators...); operator != ""; operator = p.accept(operators...) {
		e = join(operator, e, parseOperand())
	}
	return e
}

func (p *parser) parseCondition() expression { return p.parseChain(p.parseConjunction, logical, "OR") }

func (p *parser) parseConjunction() expression { return p.parseChain(p.parseNegation, logical, "AND") }

func (p *parser) parseNegation() expression {
	if p.accept("NOT") != "" {
		return not(p.parseNegation())
	}
	return p.parsePredicate()
}

func (p *parser) parsePredicate() expression {
	e := p.parseSum()
	if operator := p.accept("=", "<>", "!=", "<", "<=", ">", ">="); operator != "" {
		return comparison(operator, e, p.parseSum())
	}
	is := p.accept("IS") != ""
	negated := p.accept("NOT") != ""
	switch {
	case is:
		p.expect("NULL")
		e = isNull(e)
	case p.accept("LIKE") != "":
		e = like(e, p.parsePattern())
	case p.accept("IN") != "":
		e = in(e, p.parseList())
	case negated:
		p.failExpecting("LIKE or IN")
	}
	if negated {
		return not(e)
	}
	return e
}

func (p *parser) parsePattern() *pattern {
	start, escape := p.tokens[0], rune(-1)
	text := p.parseString()
	if p.accept("ESCAPE") != "" {
		at := p.tokens[0]
		if characters := []rune(p.parseString()); len(characters) == 1 {
			escape = characters[0]
		} else {
			p.fail(at, errors.New("ESCAPE needs exactly one character"))
		}
	}
	compiled, err := parsePattern(text, escape)
	if err != nil {
		p.fail(start, err)
	}
	return compiled
}

func (p *parser) parseString() string {
	quoted := p.tokens[0].text
	if quoted == "" || !isQuote(quoted[0]) {
		p.failExpecting("a string")
		return ""
	}
	p.tokens = p.tokens[1:]
	text, _, _ := scanString(quoted) // scan has checked it
	return text
}

func (p *parser) parseList() []expression {
	p.expect("(")
	items := []expression{p.parseSum()}
	for p.accept(",") != "" {
		items = append(items, p.parseSum())
	}
	p.expect(")")
	return items
}

func (p *parser) parseSum() expression { return p.parseChain(p.parseProduct, arithmetic, "+", "-") }

func (p *parser) parseProduct() expression {
	return p.parseChain(p.parseFactor, arithmetic, "*", "/", "%")
}

func (p *parser) parseFactor() expression {
	if operand := p.tokens[0].operand; operand != nil {
		p.tokens = p.tokens[1:]
		return operand
	}
	switch text := p.accept("+", "-", "(", "UTC"); text {
	case "+", "-":
		return arithmetic(text, constant(integer(0)), p.parseFactor())
	case "(":
		e := p.parseCondition()
		p.expect(")")
		return e
	case "UTC":
		p.expect("(")
		p.expect(")")
		return now
	}
	p.failExpecting("a name or a value")
	return nil
}
