package timetext

import (
	"fmt"
	"time"
)

// ExpiryIn is like Expiry, but reads a time that names no zone in the given one.
func ExpiryIn(text, zoneName string, now time.Time) (ms int64, err error) {
	if readZone(zoneName) == nil {
		return 0, fmt.Errorf("'%s' is not a time zone, such as Europe/Berlin or +01:00", zoneName)
	}

	if len(text) <= textBytesMax && zoneName != "UTC" {
		if c, isTime := readCalendarTime(squeeze(text)); isTime && c.hasClock && c.zone == nil {
			text += " " + zoneName
		}
	}
	return Expiry(text, now)
}
