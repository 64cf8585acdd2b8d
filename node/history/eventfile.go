package history

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"path/filepath"
	"slices"

	"warren/management/diagnosis"
	"warren/management/timeline"
	"warren/storage/vfs"
)

// rewriteSlackBytes is how much an eventFile may grow, beyond doubling, before it is rewritten.
const rewriteSlackBytes = 256 << 10

// eventFile has one frame of JSON for each revision of an event.
type eventFile struct {
	files       vfs.FS
	path        string
	size        int64  // 0 if the next save must rewrite the file: the first of a process, and one after an error
	initialSize int64  // after the last rewrite
	saved       uint64 // the eventSet.sequence that the file has
}

// loadEvents reads the file, and adds an event if a part of it is unreadable.
func (r *Recorder) loadEvents() error {
	f := &r.eventFile
	valid, err := readFrames(f.files, f.path, func(payload []byte) {
		e := new(timeline.Event)
		if json.Unmarshal(payload, e) == nil {
			r.events.store(e) // the last frame of an event is its current state
		}
	})
	r.downtime, r.crashed = r.readDowntime()

	size, sizeErr := fileSize(f.files, f.path)
	if sizeErr == nil && valid < size {
		r.events.add(r.nodeEvent(timeline.Node, timeline.Damaged, r.cfg.Node, diagnosis.Warning))
	}
	return err
}

// saveEvents writes the events that have changed. While the disk has no room, they wait in memory.
func (r *Recorder) saveEvents() error {
	f := &r.eventFile
	since, save := f.saved, f.append
	if f.size == 0 || f.size > 2*f.initialSize+rewriteSlackBytes {
		since, save = 0, f.rewrite
	}
	r.mu.Lock()
	events, sequence := r.events.changedSince(since), r.events.sequence
	r.mu.Unlock()
	events = slices.DeleteFunc(events, func(x storedEvent) bool { return r.events.isExpired(x.Event) })
	bytes := 0
	for _, x := range events {
		bytes += sizeOf(x.Event)
	}
	if sequence == f.saved || !r.mayWrite(bytes) {
		return nil
	}
	err := save(events)
	if err != nil {
		f.size = 0
		return err
	}
	f.saved = sequence
	return nil
}

func (f *eventFile) append(events []storedEvent) error { return f.write(f.path, events) }

func (f *eventFile) rewrite(events []storedEvent) error {
	temporary, dir := f.path+".new", filepath.Dir(f.path)
	f.size = 0
	err := f.write(temporary, events)
	if err != nil {
		return errors.Join(err, f.files.Remove(temporary))
	}
	f.initialSize = f.size
	return errors.Join(f.files.Rename(temporary, f.path), f.files.SyncDir(dir), f.files.SyncDir(filepath.Dir(dir)))
}

// write appends events. It syncs only a new file and the rare events of the cluster, which often precede a power loss.
// More syncs would compete with those of the Raft log.
func (f *eventFile) write(path string, events []storedEvent) error {
	file, err := openAt(f.files, path, f.size)
	if err != nil {
		return err
	}
	mustSync := f.size == 0
	out := bufio.NewWriter(io.NewOffsetWriter(file, f.size))
	var frame []byte
	for _, x := range events {
		payload, err := json.Marshal(x.Event)
		if err != nil {
			return errors.Join(err, file.Close())
		}
		frame = appendFrame(frame[:0], payload)
		_, _ = out.Write(frame) // Flush returns the error
		f.size += int64(len(frame))
		mustSync = mustSync || x.Class() == timeline.ClusterClass
	}
	err = out.Flush()
	if err == nil && mustSync {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}
