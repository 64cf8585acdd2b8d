package stream

import "warren/internal/fields"

// versionGaps has added the gaps to version 1. Neither has the trash.
const versionGaps = 2

// restoreOlderEnd reads what follows a stream's offsets in an older snapshot.
func (st *Stream) restoreOlderEnd(p *fields.Reader, version byte) {
	if version == versionGaps {
		st.restoreGaps(p)
	}
}
