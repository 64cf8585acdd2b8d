package typed

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestFormsMeanWhatWasTyped(t *testing.T) {
	for unit, forms := range map[Unit]map[int64][]string{
		Count: {
			10_000:        {"10000", "+10000", " 10000\r", "010000", "10_000", "10 000", "10\u00a0000", "10'000", "1e4", "10000.0", "10,000.0"},
			1_000_000:     {"1,000,000", "1.000.000"},
			-1:            {"-1"},
			math.MaxInt64: {"9223372036854775807"},
		},
		Bytes: {
			10e9:    {"10000000000", "10GB", "10 gb", "10G", "10 000 MB"},
			1500:    {"1.5kB", "1,5 KB", "1500B", "1500 bytes"},
			2 << 30: {"2GiB", "2Gi", "2048 MiB"},
			500e6:   {"0.500GB"},
			-1:      {"-1"},
		},
		BinaryBytes: {128 << 10: {"131072", "128KB", "128KiB"}},
		Mebibytes:   {20: {"20", "20MiB", "21MB"}},
		Milliseconds: {
			5_400_000:  {"5400000", "90min", "90m", "1h30m", "1h 30min", "1h,30m", "1 hour and 30 minutes", "1.5h", "1,5h", "PT1H30M", "5 400 s"},
			86_400_000: {"1d", "1D", "24h", "a day", "P1D"},
			1234:       {"1234ms", "1.234s"},
			1_800_000:  {".5h"},
			0:          {"0", "0s"},
		},
		Seconds: {30 * 86400: {"1 month", "P1M"}, 365 * 86400: {"1Y"}, 14 * 86400: {"2w", "1f"}},
		Minutes: {90: {"90", "1h30m"}},
	} {
		for want, texts := range forms {
			for _, text := range texts {
				if got, err := unit.Parse(text); err != nil || got != want {
					t.Errorf("%q in %q = %d, %v, want %d", text, unit, got, err, want)
				}
			}
		}
	}
}

func TestAmbiguousTextIsRefusedWithBothReadings(t *testing.T) {
	for _, c := range []struct {
		unit       Unit
		text, want string
	}{
		{Count, "10.000", "10 or 10000"},
		{Count, "10,000", "10 or 10000"},
		{Bytes, "1.500GB", "1.5GB or 1500GB"},
		{Bytes, "1,234 MB", "1.2340 MB or 1234 MB"},
		{Milliseconds, "60.000", "60 or 60000"},
		{Milliseconds, "86.400s", "86.4s or 86400s"},
		{Milliseconds, "30M", "30 minutes or 30 months"},
	} {
		_, err := c.unit.Parse(c.text)
		if !IsAmbiguous(err) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: %v, want the readings %s", c.text, err, c.want)
		}

		for reading := range strings.SplitSeq(c.want, " or ") {
			if _, err := c.unit.Parse(reading); err != nil {
				t.Errorf("the reading %q is refused too: %v", reading, err)
			}
		}
	}
}

func TestMalformedTextIsRefused(t *testing.T) {
	for unit, texts := range map[Unit][]string{
		Count:        {"", "1.5", "10k", "0x10", "1/2", "1 0", "1,000.000", "1.000.0", "1e99", "9223372036854775808", "NaN", strings.Repeat("0", 201)},
		Bytes:        {"", "GB", "-1GB", "1.5", "1.5B", "2XB", "2iB", "99999PB", "1h"},
		Mebibytes:    {"500kB"},
		Milliseconds: {"", "h", "-1h", "1h30", "1:30", "1.5", "500us", "P", "PT", "10GB", "999999d", "100000d 100000d"},
		Seconds:      {"1500ms"},
	} {
		for _, text := range texts {
			if got, err := unit.Parse(text); err == nil || IsAmbiguous(err) {
				t.Errorf("%q in %q = %d, %v, want it refused as malformed", text, unit, got, err)
			}
		}
	}
}

func TestPrintedDurationsAreReadBack(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		unit := rapid.SampledFrom([]time.Duration{time.Millisecond, time.Second, time.Minute, day}).Draw(t, "unit")
		d := unit * time.Duration(rapid.IntRange(0, 100_000).Draw(t, "n"))
		for _, text := range []string{d.String(), FormatDuration(d), DescribeDuration(d), fmt.Sprintf("%dms", d.Milliseconds())} {
			if got, err := Duration(text); err != nil || got != d {
				t.Fatalf("%q = %v, %v, want %v", text, got, err, d)
			}
		}
	})
}
