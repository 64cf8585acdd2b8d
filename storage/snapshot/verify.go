package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
)

// Verifier keeps a transfer from copying a damaged file to another node. The zero value checks nothing.
type Verifier struct {
	// Check verifies a whole file. The receiver calls it for each file that it downloads or extends.
	Check FileCheck
	// Damaged is called if a file of a local snapshot fails Reader.Verify.
	Damaged func(error)
}

// VerifyFiles sets the Verifier. It must be called before any transfer.
func (s *Store) VerifyFiles(v Verifier) { s.verifier = v }

// checkAll runs the checks set by CheckFiles and VerifyFiles on a downloaded file, or on one to be extended.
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

// Verify checks the linked file at index in Files. The sender calls it for a file that a receiver may have
// rejected, because a leader would otherwise resend a corrupt file forever.
func (r *Reader) Verify(ctx context.Context, index int) error {
	v := r.store.verifier
	if v.Check == nil {
		return nil
	}
	f, err := r.OpenFile(index)
	if err != nil {
		return err
	}
	if err = v.Check(cancellableReaderAt{ctx, f.file}, f.info.Bytes, f.info.ID); err != nil && ctx.Err() == nil {
		err = fmt.Errorf("verify %s: %w", f.info.Name, err)
		v.Damaged(err)
	}
	return errors.Join(err, f.Close())
}

// cancellableReaderAt is a ReaderAt that fails once its context is done, to abort a long check.
type cancellableReaderAt struct {
	ctx  context.Context
	file io.ReaderAt
}

func (c cancellableReaderAt) ReadAt(b []byte, off int64) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	return c.file.ReadAt(b, off)
}
