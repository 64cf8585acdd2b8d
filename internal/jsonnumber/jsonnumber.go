// Package jsonnumber reads whole numbers whatever their spelling. JSON has one type of number, so tools write 10
// also as 10.0 or 1e1.
package jsonnumber

import (
	"encoding/json"
	"math"
	"strconv"
	"strings"
)

// Normalize removes the decimal point and the exponent from a whole number. It returns any other text unchanged,
// and also a number that is too large for a float64 to hold exactly.
func Normalize(text string) string {
	if !strings.ContainsAny(text, ".eE") {
		return text
	}

	f, err := strconv.ParseFloat(text, 64)
	isWhole := err == nil && f == math.Trunc(f)
	if !isWhole || math.Abs(f) >= 1<<53 {
		return text
	}
	return strconv.FormatInt(int64(f), 10)
}

// ParseInt parses a whole number.
func ParseInt(text string) (int64, error) { return strconv.ParseInt(Normalize(text), 10, 64) }

// Int is an integer that encoding/json decodes from any spelling.
type Int int64

// UnmarshalJSON implements json.Unmarshaler.
func (n *Int) UnmarshalJSON(text []byte) error {
	return json.Unmarshal([]byte(Normalize(string(text))), (*int64)(n))
}
