package node

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/storage/vfs"
)

// newControlSecret generates an incarnation's secret for local commands.
func newControlSecret() string {
	var secret [32]byte
	rand.Read(secret[:]) // it never fails
	return hex.EncodeToString(secret[:])
}

// writeControlFile writes the secret for local commands atomically with the node's address to a file in the
// data directory that only the owner can read. If the disk is full, the node starts without the file and
// retries in the background. The returned function deletes the file.
func (n *Node) writeControlFile(web net.Addr) (remove func(), err error) {
	b, err := json.Marshal(api.ControlFile{
		Node:   n.cfg.Name,
		URL:    "http://" + localDialAddr(web),
		Secret: n.controlSecret,
		Alias:  n.source.Tunnels.Names().Alias,
		Level:  meta.LevelNewest,
	})
	if err != nil {
		return nil, err
	}
	path := filepath.Join(n.cfg.DataDir, api.ControlFileName)
	write := func() error { return replaceFile(path, append(b, '\n')) }
	stop := make(chan struct{})
	var retryWG sync.WaitGroup
	if err := write(); vfs.IsFull(err) {
		retryWG.Go(func() { n.retryOnFullDisk(write, stop) })
	} else if err != nil {
		return nil, fmt.Errorf("write the credentials file for local commands: %w", err)
	}
	return func() {
		close(stop)
		retryWG.Wait()
		if err := os.Remove(path); err != nil && !os.IsNotExist(err) {
			n.slog.Warn("failed to delete the credentials file for local commands", "err", err)
		}
	}, nil
}

// controlFileRetryDelay is the delay between attempts to write the control file on a full disk.
const controlFileRetryDelay = time.Second

func (n *Node) retryOnFullDisk(write func() error, stop <-chan struct{}) {
	ticker := time.NewTicker(controlFileRetryDelay)
	defer ticker.Stop()
	for err := write(); err != nil; err = write() {
		n.warnFailed("writing the credentials file for local commands; until then 'warren ctl' needs --node and --user", err)
		select {
		case <-ticker.C:
		case <-stop:
			return
		}
	}
}

// replaceFile writes b to path. It removes the old file first: that file is from an earlier incarnation, and
// on a full disk its space is needed for the new file.
func replaceFile(path string, b []byte) error {
	tmpPath := path + ".new"
	for _, old := range []string{path, tmpPath} {
		if err := os.Remove(old); err != nil && !os.IsNotExist(err) {
			return err
		}
	}
	f, err := os.OpenFile(tmpPath, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return err
	}
	return os.Rename(tmpPath, path)
}

// localDialAddr returns the address at which a listener can be dialed from this machine.
func localDialAddr(a net.Addr) string {
	t, ok := a.(*net.TCPAddr)
	if !ok || !t.IP.IsUnspecified() {
		return a.String()
	}
	return net.JoinHostPort("127.0.0.1", fmt.Sprint(t.Port))
}
