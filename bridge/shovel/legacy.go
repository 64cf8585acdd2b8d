package shovel

import (
	"context"

	"warren/bridge"
)

// adoptLegacyBinding converts a state of feature level 11, which has the binding of its buffer instead of the buffer.
func (s *shovel) adoptLegacyBinding(ctx context.Context, h bridge.Host, st *state) error {
	if st.Buffer != nil || st.Binding.Exchange == "" {
		return nil
	}

	former := &buffer{URIs: s.source.storedURIs(), Queue: s.bufferName(h), Binding: st.Binding, DedupKey: s.dedupKey}
	st.FormerBuffers = append(st.FormerBuffers, former)
	st.Binding, st.User = binding{}, s.user

	// Save at once. Until then only the definition tells where that queue is, and the definition may be
	// edited before the source responds.
	return st.save(ctx, h)
}
