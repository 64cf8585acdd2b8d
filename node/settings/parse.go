package settings

import (
	"fmt"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"

	"warren/internal/typed"
)

// withKeywords extends a parser with space-separated keywords that all parse to value.
func withKeywords[T any](words string, value T, parse func(string) (T, error)) func(string) (T, error) {
	return func(v string) (T, error) {
		if slices.Contains(strings.Fields(words), v) {
			return value, nil
		}
		return parse(v)
	}
}

// zeroMeans wraps a parser so that it returns replacement instead of 0.
func zeroMeans(replacement int64, parse func(string) (int64, error)) func(string) (int64, error) {
	return func(v string) (int64, error) {
		n, err := parse(v)
		if n == 0 {
			n = replacement
		}
		return n, err
	}
}

// clamp wraps a parser so that it clamps a number to a range, with a warning.
func clamp[N int64 | float64](parse func(string) (N, error), lo, hi N) func(string) (N, error) {
	return func(v string) (N, error) {
		n, err := parse(v)
		clamped := min(max(n, lo), hi)
		if err == nil && clamped != n {
			err = adjustedError(fmt.Sprintf("is set to %v instead of %v: the supported range is %v to %v", clamped, n, lo, hi))
		}
		return clamped, err
	}
}

func parseText(v string) (string, error) { return v, nil }

// UnescapeDots unescapes a name that is part of a key, where RabbitMQ requires a backslash before a dot.
func UnescapeDots(name string) string { return strings.ReplaceAll(name, `\.`, ".") }

// ParseWhole parses the digits of a port, or of another identifier that fits in the given number of bits.
func ParseWhole(v string, bits int) (uint64, error) {
	n, err := strconv.ParseUint(strings.TrimPrefix(v, "+"), 10, bits)
	if err != nil {
		return 0, fmt.Errorf("%q must be an integer from 0 to %d", v, uint64(1)<<bits-1)
	}
	return n, nil
}

// inRange returns a parser for a number of units from lo to hi. kind describes them in errors.
func inRange(unit typed.Unit, lo, hi int64, kind string) func(string) (int64, error) {
	return func(v string) (int64, error) {
		n, err := unit.Parse(v)
		if err != nil && (unit != typed.Count || typed.IsAmbiguous(err)) {
			return 0, err
		}
		if err != nil || n < lo || n > hi {
			return 0, fmt.Errorf("%q must be %s", v, kind)
		}
		return n, nil
	}
}

func natural(unit typed.Unit) func(string) (int64, error) {
	return inRange(unit, 0, math.MaxInt64, "a non-negative integer")
}

func positive(unit typed.Unit) func(string) (int64, error) {
	return inRange(unit, 1, math.MaxInt64, "a positive integer")
}

// fitting returns a parser for a non-negative number of units that fits in the given number of bits.
func fitting(bits int, unit typed.Unit) func(string) (int64, error) {
	hi := int64(1)<<bits - 1
	return inRange(unit, 0, hi, fmt.Sprintf("an integer from 0 to %d", hi))
}

// capped wraps a parser so that it returns at most math.MaxInt32.
func capped(parse func(string) (int64, error)) func(string) (int64, error) {
	return func(v string) (int64, error) {
		n, err := parse(v)
		return min(n, math.MaxInt32), err
	}
}

// orInfinity returns a parser for a non-negative number of units. Infinity and any higher number become math.MaxInt32.
func orInfinity(unit typed.Unit) func(string) (int64, error) {
	return withKeywords("infinity", math.MaxInt32, capped(inRange(unit, 0, math.MaxInt64, "a non-negative integer or infinity")))
}

// The parsers of counts.
var (
	parseNatural  = natural(typed.Count)
	parsePositive = positive(typed.Count)
	parseLimit    = capped(parsePositive)
)

// parseBinaryBytes parses the sizes in which RabbitMQ takes KB, MB and GB as powers of 1024.
var parseBinaryBytes = natural(typed.BinaryBytes)

// ParseFloat parses a non-negative number. Like Erlang, it accepts a decimal comma.
func ParseFloat(v string) (float64, error) {
	n, err := strconv.ParseFloat(strings.Replace(v, ",", ".", 1), 64)
	if err != nil || !(n >= 0) || math.IsInf(n, 0) {
		return 0, fmt.Errorf("%q must be a non-negative number, such as 0.6", v)
	}
	return n, nil
}

// parsePolicyMs parses a duration in a default policy. RabbitMQ ignores its case, so 30M is 30 minutes.
func parsePolicyMs(v string) (int64, error) {
	if strings.HasPrefix(v, "P") { // ISO 8601
		return natural(typed.Milliseconds)(v)
	}
	return natural(typed.Milliseconds)(strings.ToLower(v))
}

// parseAddress parses host:port, a bare port, a Unix socket, or "none". An IPv6 address needs no brackets.
func parseAddress(v string) string {
	lastColon := strings.LastIndex(v, ":")
	switch n, err := ParseWhole(v, 16); {
	case err == nil:
		return ":" + strconv.FormatUint(n, 10)
	case v == "none":
		return ""
	case strings.HasPrefix(v, "unix:"):
		return v
	case strings.Count(v, ":") > 1 && !strings.ContainsAny(v, "[,"):
		return net.JoinHostPort(v[:lastColon], v[lastColon+1:])
	}
	return v
}
