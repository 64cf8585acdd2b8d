package member

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"io"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

// The formats are those of memberlist, so it must read what the transport seals, and the other way round.
func TestSealedGossipMatchesMemberlistFormat(t *testing.T) {
	secret := bytes.Repeat([]byte{7}, 32)
	block, err := aes.NewCipher(secret)
	if err != nil {
		t.Fatal(err)
	}
	key, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		t.Fatal(err)
	}
	c := memberlist.DefaultLocalConfig()
	c.Name, c.BindAddr, c.BindPort, c.SecretKey, c.EnableCompression, c.LogOutput = "old", "127.0.0.1", 0, secret, false, io.Discard
	oldBuild, err := memberlist.Create(c)
	if err != nil {
		t.Fatal(err)
	}
	defer oldBuild.Shutdown()
	const ping = "\x00\x81\xa5SeqNo\x2a" // the type of the message, and MessagePack

	for _, network := range []string{"udp", "tcp"} {
		conn, err := net.Dial(network, oldBuild.LocalNode().Address())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(time.Minute))
		sent := seal(nil, key, []byte(ping), nil)
		if network == "tcp" {
			conn, sent = sealStream(conn, key), []byte(ping)
		}
		conn.Write(sent)
		got := make([]byte, udpBytesMax)
		n, err := conn.Read(got)
		if got = got[:n]; err == nil && network == "udp" {
			got, err = unseal(key, got, nil)
		}
		if err != nil || !bytes.Contains(got, []byte("SeqNo\x2a")) {
			t.Errorf("%s: the response to a ping is %q, %v", network, got, err)
		}
	}
}
