// Package embedded reads the text files that are embedded in the binary. A release embeds them compressed, and any
// other build as they are: see deploy/package/go-build.
package embedded

import (
	"bytes"
	"compress/gzip"
	"io"
)

// gzipMagic starts a gzip stream. It is not valid UTF-8, so no text starts with it.
const gzipMagic = "\x1f\x8b"

// Text returns the text of an embedded file. It panics if the binary is damaged.
func Text(file []byte) []byte {
	if !bytes.HasPrefix(file, []byte(gzipMagic)) {
		return file
	}
	r, err := gzip.NewReader(bytes.NewReader(file))
	if err == nil {
		file, err = io.ReadAll(r)
	}
	if err != nil {
		panic("damaged embedded file: " + err.Error())
	}
	return file
}
