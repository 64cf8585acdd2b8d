package backup

import (
	"bytes"
	"encoding/binary"
	"testing"
)

func TestOnlyMQTTStateRaisesTheVersion(t *testing.T) {
	versionOf := func(b []byte) uint32 { return binary.LittleEndian.Uint32(b[len(magic):]) }
	for i := range uint32(8) {
		h := Header{Streams: i&1 != 0, Partial: i&2 != 0, MQTT: i&4 != 0}
		if got, err := readHeader(h.append(nil)); err != nil || got != h || versionOf(h.append(nil)) != i+1 {
			t.Errorf("%+v has version %d, and is read as %+v, %v", h, versionOf(h.append(nil)), got, err)
		}
	}
	h, state := &Header{MQTT: true}, &Queue{ID: 1, VHost: "/", Name: "mqtt-retained", Kind: KindMQTT}
	if v := versionOf(NewPiece(h, &Queue{Name: "q"}).Bytes()); v != versionWithoutStreams {
		t.Errorf("the piece of a queue has version %d", v)
	}
	if p, err := ReadPiece(NewPiece(h, state).Bytes()); err != nil || p.Queue != *state {
		t.Errorf("ReadPiece = %+v, %v", p, err)
	}
	if _, err := Check(bytes.NewReader(encodeBackup(&Header{}, []Record{{Definitions: []byte("{}")}, {Queue: state}}))); err == nil {
		t.Error("version 1 is accepted with MQTT state")
	}
}
