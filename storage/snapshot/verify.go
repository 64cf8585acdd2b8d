package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
)

// Verifier keeps a transfer from copying a damaged file to another node. The zero value checks nothing.
type Verifier struct {
	// Check reads all of a file. The receiver calls it for each file that it downloads or extends.
	Check FileCheck
	// Damaged is called if a file of this node's own snapshot fails Reader.Verify.
	Damaged func(error)
}

// VerifyFiles sets the Verifier. It must be called before any transfer.
func (s *Store) VerifyFiles(v Verifier) { s.verifier = v }

// checkAll is the check of a file whose bytes are about to become part of a new one.
func (s *Store) checkAll(f io.ReaderAt, bytes int64, id string) error {
	if s.check != nil {
		if err := s.check(f, bytes, id); err != nil {
			return err
		}
	}
	if s.verifier.Check == nil {
		return nil
	}
	return s.verifier.Check(f, bytes, id)
}

// Verify checks a linked file that a receiver may have refused, by its place in Files. Without that, a
// leader would send a damaged file for ever.
func (r *Reader) Verify(ctx context.Context, index int) error {
	v := r.store.verifier
	if v.Check == nil {
		return nil
	}
	f, err := r.OpenFile(index)
	if err != nil {
		return err
	}
	if err = v.Check(cancellable{ctx, f.file}, f.info.Bytes, f.info.ID); err != nil && ctx.Err() == nil {
		err = fmt.Errorf("verify %s: %w", f.info.Name, err)
		v.Damaged(err)
	}
	return errors.Join(err, f.Close())
}

// cancellable ends a long check when its context ends.
type cancellable struct {
	ctx  context.Context
	file io.ReaderAt
}

func (c cancellable) ReadAt(b []byte, off int64) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	return c.file.ReadAt(b, off)
}
