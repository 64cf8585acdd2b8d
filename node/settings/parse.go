package settings

import (
	"fmt"
	"math"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"warren/management/api"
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

// ParseBool parses true, false, on or off.
func ParseBool(v string) (bool, error) {
	switch v {
	case "on":
		return true, nil
	case "off":
		return false, nil
	}
	on, err := strconv.ParseBool(v)
	if err != nil {
		return false, fmt.Errorf("%q must be true or false", v)
	}
	return on, nil
}

// ParseWhole parses a non-negative integer that fits in the given number of bits.
func ParseWhole(v string, bits int) (uint64, error) {
	n, err := strconv.ParseUint(strings.TrimPrefix(v, "+"), 10, bits)
	switch {
	case err != nil && bits == 63:
		return 0, fmt.Errorf("%q must be a non-negative integer", v)
	case err != nil:
		return 0, fmt.Errorf("%q must be an integer from 0 to %d", v, uint64(1)<<bits-1)
	}
	return n, nil
}

func parseNatural(v string) (int64, error) {
	n, err := ParseWhole(v, 63)
	return int64(n), err
}

func parsePositive(v string) (int64, error) {
	n, err := parseNatural(v)
	if err != nil || n == 0 {
		return 0, fmt.Errorf("%q must be a positive integer", v)
	}
	return n, nil
}

// parseLimit parses a positive integer and caps it at math.MaxInt32.
func parseLimit(v string) (int64, error) {
	n, err := parsePositive(v)
	return min(n, math.MaxInt32), err
}

// ParseFloat parses a non-negative number. Like Erlang, it accepts a decimal comma.
func ParseFloat(v string) (float64, error) {
	n, err := strconv.ParseFloat(strings.Replace(v, ",", ".", 1), 64)
	if err != nil || !(n >= 0) || math.IsInf(n, 0) {
		return 0, fmt.Errorf("%q must be a non-negative number, such as 0.6", v)
	}
	return n, nil
}

// binaryUnit matches a unit that is a power of 1024 in parseBytes, but a power of 1000 in api.ParseSize.
var binaryUnit = regexp.MustCompile(`(?i)([kmgt])b?$`)

// parseBytes parses a frame size or a size in a policy, such as 131072 or 128KB. Unlike in the memory and
// disk limits, all units are powers of 1024.
func parseBytes(v string) (int64, error) {
	n, err := api.ParseSize(binaryUnit.ReplaceAllString(strings.TrimPrefix(v, "+"), "${1}i"))
	if err != nil {
		return 0, fmt.Errorf("%q must be a size, such as 131072 or 128KB", v)
	}
	return int64(n), nil
}

// durationUnitsMs maps duration units to milliseconds. "f" is a fortnight.
var durationUnitsMs = map[string]float64{
	"f": 14 * 86400e3, "w": 7 * 86400e3, "d": 86400e3, "h": 3600e3, "m": 60e3, "s": 1e3, "ms": 1,
}

var (
	durationText = regexp.MustCompile(`^([0-9]*\.?[0-9]+(f|w|d|h|ms|m|s))+$`)
	durationPart = regexp.MustCompile(`([0-9.]+)(f|w|d|h|ms|m|s)`)
)

// parseDuration parses a duration such as 1h30m, or a number of milliseconds.
func parseDuration(v string) (ms int64, err error) {
	v = strings.ToLower(v)
	if n, err := ParseWhole(v, 63); err == nil {
		return int64(n), nil
	}
	sum := 0.0
	for _, p := range durationPart.FindAllStringSubmatch(v, -1) {
		n, _ := strconv.ParseFloat(p[1], 64) // durationText checks the syntax
		sum += n * durationUnitsMs[p[2]]
	}
	if !durationText.MatchString(v) || sum > 1<<53 {
		return 0, fmt.Errorf("%q must be a duration, such as 1h30m or 5000ms", v)
	}
	return int64(math.Round(sum)), nil
}

// parseAddress parses host:port, a bare port, or "none". An IPv6 address needs no brackets.
func parseAddress(v string) string {
	lastColon := strings.LastIndex(v, ":")
	switch n, err := ParseWhole(v, 16); {
	case err == nil:
		return ":" + strconv.FormatUint(n, 10)
	case v == "none":
		return ""
	case strings.Count(v, ":") > 1 && !strings.ContainsAny(v, "[,"):
		return net.JoinHostPort(v[:lastColon], v[lastColon+1:])
	}
	return v
}
