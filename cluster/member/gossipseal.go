package member

import (
	"bytes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
)

// memberlist encrypts with one key for all peers, but while a secret changes, peers may have different
// keys. The transport therefore does the encryption, in memberlist's formats, which the last release expects:
//
//	sealed:  version u8, nonce[12], ciphertext, tag[16] (AES-256-GCM)
//	packet:  sealed
//	stream:  messages of type u8, length u32 (big-endian), sealed; type and length are authenticated
const (
	sealedVersion  = 1
	sealedOverhead = 1 + 12 + 16

	sealedMessage     = 10 // memberlist's encryptMsg
	sealedHeaderBytes = 5
	sealedBytesMax    = 20 << 20 // memberlist's maxPushStateBytes
)

var errNotSealed = errors.New("gossip is not encrypted")

func seal(dst []byte, key cipher.AEAD, payload, header []byte) []byte {
	return key.Seal(append(dst, sealedVersion), nil, payload, header)
}

func unseal(key cipher.AEAD, sealed, header []byte) ([]byte, error) {
	if len(sealed) <= sealedOverhead || sealed[0] != sealedVersion {
		return nil, errNotSealed
	}
	return key.Open(nil, nil, sealed[1:], header)
}

// sealStream encrypts a connection, if there is a key.
func sealStream(c net.Conn, key cipher.AEAD) net.Conn {
	if key == nil {
		return c
	}
	return &sealedStream{Conn: c, key: key}
}

// sealedStream relies on memberlist writing each message with one call of Write.
type sealedStream struct {
	net.Conn
	key    cipher.AEAD
	unread bytes.Reader
}

func (s *sealedStream) Write(payload []byte) (int, error) {
	header := binary.BigEndian.AppendUint32([]byte{sealedMessage}, uint32(len(payload)+sealedOverhead))
	if _, err := s.Conn.Write(seal(bytes.Clone(header), s.key, payload, header)); err != nil {
		return 0, err
	}
	return len(payload), nil
}

func (s *sealedStream) Read(p []byte) (int, error) {
	if s.unread.Len() == 0 {
		payload, err := s.readMessage()
		if err != nil {
			return 0, err
		}
		s.unread.Reset(payload)
	}
	return s.unread.Read(p)
}

func (s *sealedStream) readMessage() ([]byte, error) {
	header := make([]byte, sealedHeaderBytes)
	if _, err := io.ReadFull(s.Conn, header); err != nil {
		return nil, err
	}
	if header[0] != sealedMessage {
		return nil, errNotSealed
	}
	size := binary.BigEndian.Uint32(header[1:])
	if size > sealedBytesMax {
		return nil, fmt.Errorf("a gossip message of %d bytes, the limit is %d", size, sealedBytesMax)
	}
	sealed := make([]byte, size)
	if _, err := io.ReadFull(s.Conn, sealed); err != nil {
		return nil, err
	}
	return unseal(s.key, sealed, header)
}
