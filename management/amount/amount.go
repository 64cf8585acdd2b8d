// Package amount reads the number in a parameter of a request or an option of a command, and checks its range.
package amount

import (
	"fmt"
	"math"

	"warren/internal/typed"
)

// Parse reads a number of units from lo to hi, in any form of package typed. An error begins with name.
func Parse(name, text string, unit typed.Unit, lo, hi int64) (int64, error) {
	n, err := unit.Parse(text)
	switch {
	case err == nil && n >= lo && n <= hi:
		return n, nil
	case typed.IsAmbiguous(err):
		return 0, fmt.Errorf("%s: %w", name, err)
	case hi == math.MaxInt64:
		return 0, fmt.Errorf("%s must be a number from %d, not '%s'", name, lo, text)
	}
	return 0, fmt.Errorf("%s must be a number from %d to %d, not '%s'", name, lo, hi, text)
}
