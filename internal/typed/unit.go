package typed

import (
	"fmt"
	"time"
)

// Unit is what the integer of a setting counts.
type Unit uint8

// The units. In a size, KB, MB and GB are powers of 1000, and KiB, MiB and GiB powers of 1024.
const (
	Count Unit = iota
	Bytes
	BinaryBytes // for the sizes in which RabbitMQ takes KB, MB and GB as powers of 1024 too
	Mebibytes
	Milliseconds
	Seconds
	Minutes
)

var unitNames = [...]string{
	Bytes: "bytes", BinaryBytes: "bytes", Mebibytes: "MiB", Milliseconds: "milliseconds", Seconds: "seconds", Minutes: "minutes",
}

// String returns the unit's name in the plural. That of Count is empty.
func (u Unit) String() string { return unitNames[u] }

// Parse reads a number of units. A bare number counts them, and may be negative. A size or a duration is converted.
func (u Unit) Parse(text string) (int64, error) {
	n, err := Integer(text)
	if err == nil || IsAmbiguous(err) {
		return n, err
	}

	switch u {
	case Count:
		return 0, err
	case Bytes:
		return parseSize(text, 1000)
	case BinaryBytes:
		return parseSize(text, 1024)
	case Mebibytes:
		return parseMebibytes(text)
	}
	return u.parseDuration(text)
}

func parseSize(text string, base int64) (int64, error) {
	n, err := readSize(squeeze(text), base)
	return n, explain(err, text, sizeKind)
}

// parseMebibytes rounds down, but not to 0, which turns a limit off.
func parseMebibytes(text string) (int64, error) {
	bytes, err := parseSize(text, 1000)
	if err == nil && bytes > 0 && bytes < 1<<20 {
		return 0, explain(errMalformed, text, "at least 1MiB")
	}
	return bytes >> 20, err
}

func (u Unit) parseDuration(text string) (int64, error) {
	d, err := readDuration(squeeze(text))
	if err != nil {
		return 0, explain(err, text, fmt.Sprintf("an integer of %s, or %s", u, durationKind))
	}

	unit := durationUnits[u.String()]
	if d%unit != 0 {
		return 0, explain(errMalformed, text, "a whole number of "+u.String())
	}
	return int64(d / unit), nil
}

// Describe spells a number of units, so that its reader sees what was understood.
func (u Unit) Describe(n int64) string {
	if u == Count {
		return fmt.Sprint(n)
	}

	exact := fmt.Sprintf("%d %s", n, u)
	unit := durationUnits[u.String()]
	if unit == 0 || n <= 0 || n > int64(durationMax/unit) {
		return exact
	}
	if words := DescribeDuration(time.Duration(n) * unit); words != exact {
		return exact + " (" + words + ")"
	}
	return exact
}

const durationMax = time.Duration(1<<63 - 1)
