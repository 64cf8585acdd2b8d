package node

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
	"warren/mq"
	"warren/storage/vfs"
)

// ControlSecret is what `warren ctl` shows on this machine.
func (n *Node) ControlSecret() string { return n.secret }

// View is the newest metadata that this node has applied.
func (n *Node) View() *meta.View { return n.broker.View() }

// Current is metadata with every change that was acknowledged before the call.
func (n *Node) Current(ctx context.Context) (meta.Current, error) { return n.broker.Current(ctx) }

// Passwords are how this node keeps new ones.
func (n *Node) Passwords() *definitions.Passwords { return &n.now.Load().Passwords }

// forgetPasswords takes away old passwords that have ended, if this node leads the metadata: their
// hashes are of use to thieves alone.
func (n *Node) forgetPasswords(ctx context.Context) error {
	return n.broker.Metadata().Decide(ctx, func(c meta.Current) ([]meta.Op, error) {
		return c.View().ForgetOldPasswords(n.cfg.Tuning.NowMs()), nil
	})
}

// Administer checks and commits an operator's change.
func (n *Node) Administer(ctx context.Context, op meta.Op) (bool, error) {
	return n.broker.Operator().Administer(ctx, op)
}

// AdministerAll is Administer for many changes that only add something.
func (n *Node) AdministerAll(ctx context.Context, all []meta.Op) (int, error) {
	return n.broker.Operator().AdministerAll(ctx, all)
}

// CheckChange says what Administer would refuse.
func (n *Node) CheckChange(op meta.Op) error { return n.broker.Operator().CheckChange(op) }

// CheckDeclaration says what Declare would refuse of a new queue or exchange.
func (n *Node) CheckDeclaration(vhost string, op mq.Op) error {
	return n.broker.Operator().CheckDeclaration(vhost, op)
}

// CheckBinding says what Declare would refuse of a binding.
func (n *Node) CheckBinding(x *meta.Exchange, b *meta.Binding, q *meta.Queue) error {
	return n.broker.Operator().CheckBinding(x, b, q)
}

// Declare makes a queue, an exchange or a binding for an operator.
func (n *Node) Declare(ctx context.Context, operator, vhost string, op mq.Op) error {
	return n.broker.Operator().DeclareAs(ctx, operator, vhost, op)
}

// DeleteQueue deletes a queue for an operator.
func (n *Node) DeleteQueue(ctx context.Context, operator string, q *meta.Queue, ifUnused, ifEmpty bool) (uint32, error) {
	return n.broker.Operator().DeleteQueueAs(ctx, operator, q, ifUnused, ifEmpty)
}

// PurgeQueue drops what is ready in a queue.
func (n *Node) PurgeQueue(ctx context.Context, q *meta.Queue) (uint32, error) {
	return n.broker.Operator().PurgeQueue(ctx, q)
}

// SetLogLevel changes the least severe level that is logged, until this node
// ends.
func (n *Node) SetLogLevel(level slog.Level) error {
	if n.cfg.LogLevelVar == nil {
		return errors.New("the level of this node's log cannot be changed")
	}
	n.cfg.LogLevelVar.Set(level)
	return nil
}

// Stop begins the end of this node.
func (n *Node) Stop() { n.end() }

// QueueStatus is a queue with the counts that its leader tells.
func (n *Node) QueueStatus(ctx context.Context, q *meta.Queue) api.Queue {
	return n.queueStatus(ctx, q)
}

// openControl makes a new secret for this run of the node, and leaves it with
// the node's address in the data directory, for its owner to read. The file
// appears whole or not at all. On a full disk the node starts without it, and
// writes it as soon as there is room. closeControl takes it away.
func (n *Node) openControl(web net.Addr) (closeControl func(), err error) {
	var secret [32]byte
	if _, err := rand.Read(secret[:]); err != nil {
		return nil, err
	}
	n.secret = hex.EncodeToString(secret[:])
	b, err := json.Marshal(api.ControlFile{Node: n.cfg.Name, URL: "http://" + reachable(web), Secret: n.secret})
	if err != nil {
		return nil, err
	}
	path := filepath.Join(n.cfg.DataDir, api.ControlFileName)
	write := func() error { return replaceFile(path, append(b, '\n')) }
	stop := make(chan struct{})
	var writing sync.WaitGroup
	if err := write(); vfs.IsFull(err) {
		writing.Go(func() { n.writeWhenThereIsRoom(write, stop) })
	} else if err != nil {
		return nil, fmt.Errorf("leave the secret for local commands: %w", err)
	}
	return func() {
		close(stop)
		writing.Wait()
		if err := os.Remove(path); err != nil && !os.IsNotExist(err) {
			n.slog.Warn("the file for local commands is left behind", "err", err)
		}
	}, nil
}

// controlRetry is how soon the file for local commands is tried again on a full disk.
const controlRetry = time.Second

func (n *Node) writeWhenThereIsRoom(write func() error, stop <-chan struct{}) {
	again := time.NewTicker(controlRetry)
	defer again.Stop()
	for err := write(); err != nil; err = write() {
		n.grumble("leaving the secret for local commands; until then 'warren ctl' needs --user", err)
		select {
		case <-again.C:
		case <-stop:
			return
		}
	}
}

// replaceFile removes the old file first: it is of a run that has ended, and a full disk needs its block.
func replaceFile(path string, b []byte) error {
	next := path + ".new"
	for _, old := range []string{path, next} {
		if err := os.Remove(old); err != nil && !os.IsNotExist(err) {
			return err
		}
	}
	f, err := os.OpenFile(next, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if closed := f.Close(); err == nil {
		err = closed
	}
	if err != nil {
		return err
	}
	return os.Rename(next, path)
}

// reachable is an address of a listener as one dials it on this machine.
func reachable(a net.Addr) string {
	t, ok := a.(*net.TCPAddr)
	if !ok || !t.IP.IsUnspecified() {
		return a.String()
	}
	return net.JoinHostPort("127.0.0.1", fmt.Sprint(t.Port))
}
