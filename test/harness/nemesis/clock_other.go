//go:build !linux || !amd64

package nemesis

import (
	"errors"
	"time"
)

func shiftClock(int, time.Duration) error { return errors.ErrUnsupported }
