package admission

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"sync/atomic"

	"warren/storage/vfs"
)

// FileName is the gate's file in the data directory. It is not part of node.json, whose checksum
// older builds compute over the fields that they know.
const FileName = "admission.json"

// Values of state.Secret.
const (
	secretUnknown  = ""         // an older build has used the data directory
	secretNone     = "none"     // members may be without a secret
	secretRequired = "required" // all members have one
)

// state is the content of the file. A value is never changed once published.
type state struct {
	Secret string            `json:"secret"`
	Passes map[string][]byte `json:"passes,omitempty"` // by node id
}

func (s *state) ensurePass(id string) {
	if s.Passes[id] == nil {
		s.Passes[id] = make([]byte, passBytes)
		rand.Read(s.Passes[id]) // never fails
	}
}

// stateFile persists the state. Losing it loses no data, so write errors, as on a full disk, are only logged.
type stateFile struct {
	dir     string
	log     *slog.Logger
	current atomic.Pointer[state]

	saveMu sync.Mutex // held across the fsync: writes are rare, and readers use current
}

func openFile(dir string, log *slog.Logger) *stateFile {
	f, s := &stateFile{dir: dir, log: log}, new(state)
	b, err := os.ReadFile(filepath.Join(dir, FileName))
	if err == nil {
		err = json.Unmarshal(b, s)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		log.Error("cannot read the peer admission state; if a cluster secret is configured, all peers must use it immediately", "file", FileName, "err", err)
		s = &state{Secret: secretRequired}
	}
	f.current.Store(s)
	return f
}

func (f *stateFile) get() *state { return f.current.Load() }

// update calls change on a copy of the state, saves it if it differs, and reports whether it does.
func (f *stateFile) update(change func(*state)) bool {
	f.saveMu.Lock()
	defer f.saveMu.Unlock()
	old := f.get()
	next := &state{Secret: old.Secret, Passes: map[string][]byte{}}
	maps.Copy(next.Passes, old.Passes)
	change(next)
	if reflect.DeepEqual(old, next) {
		return false
	}
	f.current.Store(next)
	if err := f.save(next); err != nil {
		f.log.Error("failed to save the peer admission state", "file", FileName, "err", err)
	}
	return true
}

func (f *stateFile) save(s *state) error {
	b, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	path := filepath.Join(f.dir, FileName)
	if err := vfs.WriteSynced(path+".tmp", append(b, '\n')); err != nil {
		return err
	}
	if err := os.Rename(path+".tmp", path); err != nil {
		return err
	}
	return vfs.OS{}.SyncDir(f.dir)
}
