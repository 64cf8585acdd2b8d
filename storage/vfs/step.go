package vfs

// StepBytes is how much background data is flushed at once. The log shares the disk, and its syncs queue
// behind other writes: two concurrent syncs of 128 MiB delay them by about 200 ms.
const StepBytes = 1 << 20

// WriteOut flushes a range of f in steps of StepBytes, so that the following sync is short and other syncs do
// not wait for the whole range.
func WriteOut(f File, from, to int64) error {
	for from < to {
		next := min(from+StepBytes, to)
		if err := f.WriteOut(from, next); err != nil {
			return err
		}
		from = next
	}
	return nil
}

// FlushingWriter writes a new file, and flushes each step as soon as it is complete.
type FlushingWriter struct {
	File File

	written, flushed int64
}

// Write implements io.Writer. Treat an error as a sync failure.
func (w *FlushingWriter) Write(b []byte) (int, error) {
	n, err := w.File.Write(b)
	w.written += int64(n)
	if err != nil || w.written-w.flushed < StepBytes {
		return n, err
	}

	from := w.flushed
	w.flushed = w.written
	return n, WriteOut(w.File, from, w.written)
}
