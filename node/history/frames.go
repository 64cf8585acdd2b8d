package history

import (
	"bufio"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"path/filepath"
	"slices"

	"warren/storage/vfs"
)

// A file is a sequence of frames, with big-endian numbers:
//
//	u32 length | u32 CRC-32 (IEEE) of the payload | payload
//
// A frame with a wrong checksum is skipped. The file ends before a frame that is empty, too long or incomplete.
// The version of the format is the suffix of the
// file's name, so a build neither reads nor changes the files of a later format.
const (
	fileSuffix       = ".v1"
	frameHeaderBytes = 8
	frameBytesMax    = 4 << 20
)

// appendFrame appends a frame whose payload is the concatenation of parts.
func appendFrame(b []byte, parts ...[]byte) []byte {
	start := len(b)
	b = append(b, make([]byte, frameHeaderBytes)...)
	for _, part := range parts {
		b = append(b, part...)
	}
	payload := b[start+frameHeaderBytes:]
	binary.BigEndian.PutUint32(b[start:], uint32(len(payload)))
	binary.BigEndian.PutUint32(b[start+4:], crc32.ChecksumIEEE(payload))
	return b
}

// readFrames calls visit with each payload, which it must not retain. It returns the size of the valid frames. A missing
// file is empty.
func readFrames(files vfs.FS, path string, visit func(payload []byte)) (size int64, err error) {
	f, err := files.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	in := bufio.NewReaderSize(f, 32<<10)
	var header [frameHeaderBytes]byte
	var payload []byte
	for {
		_, err = io.ReadFull(in, header[:])
		length := binary.BigEndian.Uint32(header[:])
		if err != nil || length == 0 || length > frameBytesMax {
			break
		}
		payload = slices.Grow(payload[:0], int(length))[:length]
		_, err = io.ReadFull(in, payload)
		if err != nil {
			break
		}
		if crc32.ChecksumIEEE(payload) != binary.BigEndian.Uint32(header[4:]) {
			continue
		}
		visit(payload)
		size += frameHeaderBytes + int64(length)
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return size, nil
	}
	return size, err
}

// openAt opens a file for writing after its valid frames, over any torn tail. It creates the file if size is 0.
func openAt(files vfs.FS, path string, size int64) (vfs.File, error) {
	if size > 0 {
		return files.Edit(path)
	}
	err := files.MkdirAll(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	return files.Create(path)
}
