// Package jsonnumber reads whole numbers whatever their spelling. JSON has one type of number, so tools write 10
// also as 10.0 or 1e1.
package jsonnumber

import (
	"encoding/json"
	"math"
	"strconv"
	"strings"

	"warren/internal/typed"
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

// Int is an integer that encoding/json decodes from any spelling, also from a string.
type Int int64

// UnmarshalJSON implements json.Unmarshaler.
func (n *Int) UnmarshalJSON(value []byte) error { return unmarshal(value, typed.Count, (*int64)(n)) }

// Milliseconds is like Int, and can also be a duration such as "90min".
type Milliseconds int64

// UnmarshalJSON implements json.Unmarshaler.
func (n *Milliseconds) UnmarshalJSON(value []byte) error {
	return unmarshal(value, typed.Milliseconds, (*int64)(n))
}

func unmarshal(value []byte, unit typed.Unit, n *int64) (err error) {
	text := string(value)
	if text == "null" {
		return nil
	}

	if value[0] == '"' {
		if err := json.Unmarshal(value, &text); err != nil {
			return err
		}
	}
	*n, err = unit.Parse(text)
	return err
}
