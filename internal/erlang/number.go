package erlang

import (
	"errors"
	"math"
	"regexp"
	"strconv"
	"strings"
)

var (
	additive       = regexp.MustCompile(`^[-+]`)
	multiplicative = regexp.MustCompile(`^(?:[*/]|div\b)`)
)

// parseSum reads a number, or computes one from arithmetic. Integers are returned in decimal.
func (p *parser) parseSum(depth int) (string, error) {
	return p.parseChain(additive, func() (string, error) {
		return p.parseChain(multiplicative, func() (string, error) { return p.parseOperand(depth) })
	})
}

// parseChain reads operands with operators of one precedence between them.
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

// parseOperand reads a number, or a sum in parentheses.
func (p *parser) parseOperand(depth int) (string, error) {
	if depth > 0 && p.accept("(") {
		text, err := p.parseSum(depth - 1)
		if err == nil && !p.accept(")") {
			err = errors.New(`expected ")"`)
		}
		return text, err
	}
	p.skipSpace()
	text := strings.ReplaceAll(strings.TrimPrefix(p.match(number), "+"), "_", "")
	if text == "" {
		return "", errors.New("expected a number")
	}
	radix, digits, ok := strings.Cut(text, "#")
	if !ok {
		return text, nil
	}
	base, _ := strconv.Atoi(radix)
	n, err := strconv.ParseInt(digits, max(base, 1), 64) // 1 is refused, but 0 would guess
	if err != nil {
		return "", errors.New("invalid number in BASE#DIGITS notation")
	}
	return strconv.FormatInt(n, 10), nil
}

// compute applies an operator. It refuses numbers that a float64 does not hold exactly.
func compute(left, operator, right string) (string, error) {
	a, _ := strconv.ParseFloat(left, 64) // out of range, it is infinite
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
