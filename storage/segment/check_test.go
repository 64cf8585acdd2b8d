package segment

import (
	"bytes"
	"encoding/hex"
	"errors"
	"slices"
	"testing"
)

func TestCheckFile(t *testing.T) {
	id := [fileIDBytes]byte{1, 2, 3}
	good := append(appendFileHeader(nil, 7, id), make([]byte, 100)...)
	hexID, size := hex.EncodeToString(id[:]), int64(len(good))
	check := func(b []byte, n int64, id string) error { return CheckFile(bytes.NewReader(b), n, id) }
	if err := check(good, size, hexID); err != nil {
		t.Error(err)
	}
	flipped := slices.Clone(good)
	flipped[fileIDOffset] ^= 1
	for name, err := range map[string]error{
		"another id":     check(good, size, hex.EncodeToString(make([]byte, fileIDBytes))),
		"a flipped bit":  check(flipped, size, hexID),
		"half a header":  check(good[:fileHeaderBytes/2], fileHeaderBytes/2, hexID),
		"too few bytes":  check(good, size+1, hexID),
		"empty file":     check(nil, 1, hexID),
		"another format": check(make([]byte, 200), 200, hexID),
	} {
		if !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: CheckFile = %v, want ErrDamaged", name, err)
		}
	}
}
