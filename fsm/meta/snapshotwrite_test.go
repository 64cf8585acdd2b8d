package meta

import (
	"bytes"
	"fmt"
	"hash/crc64"
	"testing"

	"warren/mq"
)

func TestWrittenSnapshotEqualsAppendedOne(t *testing.T) {
	v, _ := New().View().With(ClusterInit{ClusterID: "c", Groups: [][]mq.NodeID{{"n"}}, DefaultUser: "u", DefaultVHost: "/"})
	for i := range 1000 {
		v, _ = v.With(QueueDeclare{VHost: "/", Name: fmt.Sprintf("%0200d", i), Durable: true, Group: 1})
	}
	var written bytes.Buffer
	n, err := v.WriteTo(&written)
	want := v.AppendTo(nil)
	if err != nil || int(n) != len(want) || !bytes.Equal(written.Bytes(), want) {
		t.Errorf("wrote %d bytes with the error %v, which differ from the %d of AppendTo", n, err, len(want))
	}
	if v.Hash() != crc64.Checksum(want, crc64.MakeTable(crc64.ECMA)) {
		t.Error("the hash differs from that of older nodes")
	}
}
