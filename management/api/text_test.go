package api

import "testing"

func TestParseSize(t *testing.T) {
	for v, want := range map[string]uint64{
		"0": 0, "50000000": 50e6, "2GB": 2e9, "2 GiB": 2 << 30, "2g": 2e9, "100M": 100e6, "100mb": 100e6, "7kB": 7000, "7KiB": 7 << 10, "1TiB": 1 << 40,
		"2Gi": 2 << 30, "512Mi": 512 << 20, "2k": 2000, "1PB": 1e15, "1.5GiB": 3 << 29, "010": 10,
	} {
		if got, err := ParseSize(v); err != nil || got != want {
			t.Errorf("ParseSize(%q) = %d, %v; want %d", v, got, err, want)
		}
	}
	for _, v := range []string{"", "x", "GB", "-1", "1.5", "1,5GB", "2i", "99999999999TiB", "1 XB"} {
		if got, err := ParseSize(v); err == nil {
			t.Errorf("ParseSize(%q) = %d, want an error", v, got)
		}
	}
}
