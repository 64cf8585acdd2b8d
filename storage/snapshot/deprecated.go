package snapshot

import "io"

// Lack is the former name of MissingFile.
//
// Deprecated: Use MissingFile.
type Lack = MissingFile

// Arrival is the former name of Receiver.
//
// Deprecated: Use Receiver.
type Arrival = Receiver

// Arrive is the former name of StartReceive.
//
// Deprecated: Use StartReceive.
func (s *Store) Arrive(files []File, checkSpace func(bytes int64) error) (*Receiver, error) {
	return s.StartReceive(files, checkSpace)
}

// Lacks is the former name of Missing.
//
// Deprecated: Use Missing.
func (rcv *Receiver) Lacks() []MissingFile { return rcv.Missing() }

// Here is the former name of Reused.
//
// Deprecated: Use Reused.
func (rcv *Receiver) Here() (files int, bytes int64) { return rcv.Reused() }

// KeepState is the former name of WriteState.
//
// Deprecated: Use WriteState.
func (rcv *Receiver) KeepState(r io.Reader, bytes int64) error { return rcv.WriteState(r, bytes) }

// Restored is the former name of MarkRestored.
//
// Deprecated: Use MarkRestored.
func (s *Store) Restored() { s.MarkRestored() }

// Discard is the former name of DiscardUnrestored.
//
// Deprecated: Use DiscardUnrestored.
func (s *Store) Discard(keepStaged bool) error { return s.DiscardUnrestored(keepStaged) }

// Lost is the former name of Quarantined.
//
// Deprecated: Use Quarantined.
func (s *Store) Lost() <-chan struct{} { return s.Quarantined() }

// Newest is the former name of HighestIndex.
//
// Deprecated: Use HighestIndex.
func (s *Store) Newest() (index uint64, err error) { return s.HighestIndex() }

// Linked is the former name of LinkedBytes.
//
// Deprecated: Use LinkedBytes.
func (s *Store) Linked() (bytes int64, err error) { return s.LinkedBytes() }
