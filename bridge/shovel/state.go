package shovel

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"warren/bridge"
	"warren/fsm/meta"
)

// state is what a shovel keeps across restarts and failovers. It is stored in the metadata as JSON.
type state struct {
	// LimitsHash is a hash of the settings from which Remaining and Deadline were computed. Both are reset
	// when those settings change.
	LimitsHash string    `json:"terms"`
	Remaining  int64     `json:"remaining"` // a count, deleteNever or deleteAfterQueueLength
	Deadline   time.Time `json:"deadline,omitzero"`
	// StartedSourceHash is the sourceHash of the latest src-queue that has stored the shovel's start offset.
	StartedSourceHash string `json:"started,omitempty"`

	Buffer        *buffer   `json:"buffer,omitempty"` // the buffer of the latest definition that has reached its source
	FormerBuffers []*buffer `json:"former,omitempty"` // buffers that are not yet retired, oldest first
	User          string    `json:"user,omitempty"`   // the user whose permissions apply to removing the buffers
	// Binding is only read; see adoptLegacyBinding.
	Binding binding `json:"binding,omitzero"`
}

// decodeState decodes a stored state. The state of a deleted shovel has only former buffers.
func decodeState(stored []byte) (*state, error) {
	st := &state{}
	stored, deleted := bytes.CutPrefix(stored, []byte(meta.DeletedShovel))
	if len(stored) == 0 {
		return st, nil
	}
	if err := json.Unmarshal(stored, st); err != nil {
		return nil, fmt.Errorf("the shovel's state is unreadable; delete the shovel and create it again: %w", err)
	}
	if deleted {
		st.LimitsHash, st.StartedSourceHash = "", ""
		if st.Buffer != nil {
			st.setBuffer(nil)
		}
	}
	return st, nil
}

// setBuffer makes b the current buffer, and moves the previous one to FormerBuffers.
func (st *state) setBuffer(b *buffer) {
	if st.Buffer != nil {
		st.FormerBuffers = append(st.FormerBuffers, st.Buffer)
	}
	st.FormerBuffers = slices.DeleteFunc(st.FormerBuffers, b.equal)
	st.Buffer, st.Binding = b, binding{}
}

// wasFilledWithDedupKey reports whether the state shows that all messages in b's queue arrived while b's DedupKey
// was set.
func (st *state) wasFilledWithDedupKey(b *buffer) (found bool) {
	if b.equal(st.Buffer) {
		return b.DedupKey == st.Buffer.DedupKey
	}
	for _, known := range append(slices.Clip(st.FormerBuffers), st.Buffer) {
		if known != nil && known.Queue == b.Queue {
			if found = true; known.DedupKey != b.DedupKey {
				return false
			}
		}
	}
	return found
}

// loadState returns the shovel's state. It stores a new deadline at once, so that no failure postpones it.
func (s *shovel) loadState(ctx context.Context, h bridge.Host) (*state, error) {
	stored := h.State()
	st, err := decodeState(stored)
	if err != nil {
		return nil, err
	}
	if err := s.adoptLegacyBinding(ctx, h, st); err != nil {
		return nil, err
	}
	if st.LimitsHash == "" {
		s.inheritBuffer(h, st)
	}
	limitsHash := fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q %d %d", s.source.addressFields(), s.deleteAfter, s.lifetime)))
	if st.LimitsHash == limitsHash {
		return st, nil
	}
	st.LimitsHash, st.Remaining, st.Deadline = limitsHash, s.deleteAfter, time.Time{}
	if s.lifetime > 0 {
		st.Deadline = time.UnixMilli(h.Clock().LatestMs()).Add(s.lifetime)
	} else if len(stored) == 0 {
		return st, nil
	}
	return st, st.save(ctx, h)
}

// save stores the state. It drops the oldest former buffers if the state is too large.
func (st *state) save(ctx context.Context, h bridge.Host) error {
	for {
		encoded, err := json.Marshal(st)
		if err != nil {
			return err
		}
		if len(encoded)+len(meta.DeletedShovel) <= meta.LinkStateBytesMax || len(st.FormerBuffers) == 0 {
			return h.Save(ctx, encoded)
		}
		st.FormerBuffers[0].logAbandoned(h, errors.New("the shovel has too many former sources"))
		st.FormerBuffers = st.FormerBuffers[1:]
	}
}
