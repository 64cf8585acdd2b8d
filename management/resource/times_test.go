package resource

import "testing"

func TestZoneAppliesOnlyToATimeWithoutOne(t *testing.T) {
	const zone = "Europe/Berlin"
	for text, lacksZone := range map[string]bool{
		"2027-01-08 09:00": true, "2027-01-08T09:00:00.999": true, "2027-01-08": true, "22:00": true, "yesterday": true,
		"2027-01-08 09:00 +0100": false, "2027-01-08T08:00:00Z": false, "22:00 Asia/Tokyo": false, "90min": false, "2 hours ago": false, "": false,
	} {
		if got := inZone(text, zone); (got == text+" "+zone) != lacksZone {
			t.Errorf("%q became %q", text, got)
		}
	}
}
