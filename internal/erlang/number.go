package erlang

import (
	"errors"
	"math"
	"regexp"
	"strconv"
	"strings"
)

var (
	additiveOperator       = regexp.MustCompile(`^[-+]`)
	multiplicativeOperator = regexp.MustCompile(`^(?:[*/]|div\b)`)
)

// parseSum parses a number or an arithmetic expression. Integers are returned in decimal.
func (p *parser) parseSum(depth int) (string, error) {
	return p.parseChain(additiveOperator, func() (string, error) {
		return p.parseChain(multiplicativeOperator, func() (string, error) { return p.parseOperand(depth) })
	})
}

// parseChain parses and evaluates operands joined by operators of one precedence.
func (p *parser) parseChain(operators *regexp.Regexp, operand func() (string, error)) (string, error) {
	result, err := operand()
	for err == nil {
		p.skipSpace()
		operator := p.match(operators)
		if operator == "" {
			break
		}
		var right string
		if right, err = operand(); err == nil {
			result, err = compute(result, operator, right)
		}
	}
	return result, err
}

// parseOperand parses a number, or a sum in parentheses.
func (p *parser) parseOperand(depth int) (string, error) {
	if depth > 0 && p.accept("(") {
		text, err := p.parseSum(depth - 1)
		if err == nil && !p.accept(")") {
			err = errors.New(`expected ")"`)
		}
		return text, err
	}
	p.skipSpace()
	text := strings.ReplaceAll(strings.TrimPrefix(p.match(numberPattern), "+"), "_", "")
	if text == "" {
		return "", errors.New("expected a number")
	}
	radix, digits, ok := strings.Cut(text, "#")
	if !ok {
		return text, nil
	}
	base, _ := strconv.Atoi(radix)
	n, err := strconv.ParseInt(digits, max(base, 1), 64) // base 1 is rejected, whereas 0 would auto-detect
	if err != nil {
		return "", errors.New("invalid number in BASE#DIGITS notation")
	}
	return strconv.FormatInt(n, 10), nil
}

// compute applies an operator. It rejects numbers that a float64 cannot represent exactly.
func compute(left, operator, right string) (string, error) {
	a, _ := strconv.ParseFloat(left, 64) // infinite if out of range
	b, _ := strconv.ParseFloat(right, 64)
	isInteger := operator != "/" && !strings.Contains(left+right, ".")
	n := map[string]float64{"+": a + b, "-": a - b, "*": a * b, "/": a / b, "div": math.Trunc(a / b)}[operator]
	if !(max(math.Abs(a), math.Abs(b), math.Abs(n)) < 1<<53) || operator == "div" && !isInteger {
		return "", errors.New("invalid arithmetic: division by zero, div with a non-integer, or a number that is too large")
	}
	text := strconv.FormatFloat(n, 'f', -1, 64)
	if !isInteger && !strings.Contains(text, ".") {
		text += ".0"
	}
	return text, nil
}
