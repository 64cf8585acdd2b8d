package streamlog

import (
	"errors"

	"warren/fsm/stream"
	"warren/mq"
	"warren/storage/streamfile"
)

// Capture is a snapshot of a group's streams at one log index. It retains their files until Release.
type Capture struct {
	State    []byte // encoded by stream.State.AppendTo
	segments []stream.Segment
	folder   *streamfile.Folder
	unpin    func() error
	replica  *Replica
}

// Capture takes a snapshot of the replica. Write must have been called since the last Apply.
func (r *Replica) Capture() (*Capture, error) {
	if r.writeErr != nil {
		return nil, r.writeErr
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	segments := segmentsOf(r.state)
	return &Capture{State: r.state.AppendTo(nil), segments: segments, folder: r.folder, unpin: r.pinLocked(segments), replica: r}, nil
}

// pinLocked keeps the files of segments until unpin is called. Retention can still remove the files of
// segments created later.
func (r *Replica) pinLocked(segments []stream.Segment) (unpin func() error) {
	names := make([]string, len(segments))
	for i, s := range segments {
		names[i] = s.FileName()
	}
	return r.folder.Pin(names)
}

func segmentsOf(s *stream.State) (segments []stream.Segment) {
	for _, st := range s.All() {
		segments = append(append(segments, st.KeptSegments()...), st.Segments()...)
	}
	return segments
}

// Link syncs each file, and then passes it to link. The sync must come first: once the snapshot is complete,
// the log entries from which the file could be rewritten are discarded.
func (c *Capture) Link(link func(name, path string, bytes int64, id string) error) error {
	for _, s := range c.segments {
		err := c.folder.Sync(streamfile.File{Name: s.FileName(), Bytes: s.Bytes})
		if errors.Is(err, streamfile.ErrLost) {
			c.replica.onDamage(err)
		}
		if err == nil {
			err = link(s.FileName(), c.folder.Path(s.FileName()), s.Bytes, s.String())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Release allows the capture's files to be removed.
func (c *Capture) Release() { c.replica.logRemovalError(c.unpin()) }

// Restored is a snapshot that is ready to replace a replica's contents.
type Restored struct {
	state   *stream.State
	folder  *streamfile.Folder
	replica *Replica
}

// Restore prepares the state of a snapshot whose files are in dir. It reads no file, so its time does not
// depend on the streams' length. The replica is unchanged until Install. The caller must close the result.
//
// Later writes extend the last segment files, which are hard links shared with the snapshot. The writes begin
// at the lengths that the snapshot records, so they change none of its bytes. Bytes beyond those lengths are
// overwritten before they are read.
func (r *Replica) Restore(encoded []byte, dir string) (*Restored, error) {
	state, err := stream.Restore(encoded)
	if err != nil {
		return nil, err
	}
	folder, err := r.newFolder()
	if err != nil {
		return nil, err
	}
	var files []streamfile.File
	for _, s := range segmentsOf(state) {
		files = append(files, streamfile.File{Name: s.FileName(), Bytes: s.Bytes})
	}
	if err := folder.Adopt(dir, files); err != nil {
		return nil, errors.Join(err, folder.Close())
	}
	return &Restored{state, folder, r}, nil
}

// Install replaces the replica's contents. It does no I/O.
func (x *Restored) Install() {
	r := x.replica
	r.mu.Lock()
	defer r.mu.Unlock()
	r.state, r.writeErr = x.state, nil
	r.folder, x.folder = x.folder, r.folder
	r.writtenExtents = map[mq.QueueID]extent{}
	for _, id := range r.state.Streams() {
		r.writtenExtents[id] = extentOf(r.state.Stream(id))
	}
	r.wakeAllLocked()
}

// Close removes the files that Install replaced. If Install was not called, it removes the restored files.
func (x *Restored) Close() { x.replica.logRemovalError(x.folder.Close()) }
