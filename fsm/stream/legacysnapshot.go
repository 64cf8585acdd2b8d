package stream

import "warren/internal/fields"

// versionGaps has added the gaps to version 1. Neither has the trash.
const versionGaps = 2

// olderEndLayout lists what follows a stream's offsets in an older snapshot.
func (st *Stream) olderEndLayout(c *fields.Codec, version byte) {
	if version == versionGaps {
		st.gapsLayout(c)
	}
}
