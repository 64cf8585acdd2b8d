package arguments

import (
	"fmt"

	"warren/fsm/meta"
	"warren/mq"
)

// CheckPattern validates a permission's regular expression before it is proposed; see meta.Pattern.
func CheckPattern(pattern string) error {
	if err := validateRegexp(pattern); err != nil {
		return mq.Errorf(mq.PreconditionFailed, "invalid regular expression '%s': %v", pattern, err)
	}
	return nil
}

func validateRegexp(pattern string) error {
	if len(pattern) > meta.PatternBytesMax {
		return fmt.Errorf("%d bytes long, the limit is %d", len(pattern), meta.PatternBytesMax)
	}
	if err := meta.CheckPatternSize(pattern); err != nil {
		return err
	}
	_, err := meta.CompilePattern(pattern)
	return err
}
