package typed

import (
	"math/big"
	"regexp"
	"strings"
)

var (
	// ambiguousPattern matches 10.000 and 10,000. Each is ten in some countries, and ten thousand in others.
	ambiguousPattern = regexp.MustCompile(`^[+-]?[1-9]\d{0,2}[.,]\d{3}$`)
	// groupedPattern matches a number with its thousands apart. Its groups are the whole part, the last separator and the fraction.
	groupedPattern = regexp.MustCompile(`^([+-]?[1-9]\d{0,2}(?:([.,_'’ ])\d{3})+)([.,]\d+)?$`)
	decimalPattern = regexp.MustCompile(`^[+-]?(?:\d+|\d*[.,]\d+)(?:[eE][+-]?\d\d?)?$`)
)

// readNumber reads the part of a squeezed text that is a number.
func readNumber(text, part string) (*big.Rat, error) {
	if len(text) > textBytesMax {
		return nil, errMalformed
	}
	if ambiguousPattern.MatchString(part) {
		whole, digits := part[:len(part)-4], part[len(part)-3:]
		decimal := strings.TrimSuffix(strings.TrimRight(whole+"."+digits, "0"), ".")
		if decimal == whole+"."+digits {
			decimal += "0" // a fourth digit shows that it is a fraction
		}
		return nil, ambiguity(text, part, decimal, whole+digits)
	}

	if m := groupedPattern.FindStringSubmatch(part); m != nil && !strings.HasPrefix(m[3], m[2]) {
		whole := strings.ReplaceAll(m[1], m[2], "")
		if strings.ContainsAny(whole, ".,") { // as in 1,000.000
			return nil, errMalformed
		}
		part = whole + m[3]
	}
	if !decimalPattern.MatchString(part) {
		return nil, errMalformed
	}

	n, _ := new(big.Rat).SetString(strings.Replace(part, ",", ".", 1)) // the pattern allows only decimals
	return n, nil
}

// toInteger fails unless n is whole and fits.
func toInteger(n *big.Rat) (int64, error) {
	if !n.IsInt() || !n.Num().IsInt64() {
		return 0, errMalformed
	}
	return n.Num().Int64(), nil
}

// scale multiplies n by a unit, and drops the fraction of the result.
func scale(n *big.Rat, unit int64) (int64, error) {
	product := new(big.Int).Mul(n.Num(), big.NewInt(unit))
	return toInteger(new(big.Rat).SetInt(product.Quo(product, n.Denom())))
}

// Integer reads a whole number, such as 10000, 10_000, 1,000,000 or 1e4. Tools that write JSON also spell 10 as 10.0.
func Integer(text string) (int64, error) {
	n, err := readInteger(squeeze(text))
	return n, explain(err, text, "an integer")
}

func readInteger(text string) (int64, error) {
	n, err := readNumber(text, text)
	if err != nil {
		return 0, err
	}
	return toInteger(n)
}
