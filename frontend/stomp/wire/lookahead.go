package wire

import (
	"bytes"
	"io"
)

// HasAhead reports whether the Reader's unread bytes, followed by more, contain a complete frame with the given
// command. It does not change the Reader.
func (r *Reader) HasAhead(command string, more []byte) bool {
	// The size limit keeps an incomplete frame from allocating its announced length.
	ahead := NewReader(io.MultiReader(bytes.NewReader(r.buffered()), bytes.NewReader(more)), len(r.buffered())+len(more)+1)
	ahead.Version = r.Version
	for {
		f, err := ahead.Next()
		if err != nil || f.Command == command {
			return err == nil
		}
	}
}
