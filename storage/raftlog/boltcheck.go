package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"slices"
)

// bbolt trusts its file: a flipped bit in a page can crash the process, and one in the newer meta page
// silently rolls back the last transaction. The file's structure is therefore verified before bbolt opens it:
// both meta pages, and every page reachable from the newer one, whose parts must be contiguous as bbolt
// writes them. Values have their own checksums.
//
//	page  u64 id  u16 flags  u16 count  u32 overflow, elements, keys and values
//	meta  u32 magic  u32 version  u32 page size  u32 flags  u64 root  u64 sequence
//	      u64 freelist  u64 pages  u64 transaction  u64 FNV-64a of the preceding bytes
const (
	boltPageHeaderBytes = 16
	boltElementBytes    = 16
	boltMagic           = 0xED0CDAED
	boltMetaBytes       = 64 // size including the checksum

	boltBranchFlag, boltLeafFlag = 1, 2
	boltBucketFlag               = 1 // flag of a leaf's element
	boltDepthMax                 = 32
)

var (
	littleEndian = binary.LittleEndian
	errBoltPage  = errors.New("page checksum mismatch")
)

// checkBolt verifies the page structure of a bbolt file. A missing or empty file is valid.
func checkBolt(path string) error {
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return err
	}
	c := &boltChecker{f: f, size: info.Size(), visited: map[uint64]bool{}}
	root, err := c.readMetaPages()
	if err == nil {
		_, _, err = c.checkPage(root, 0)
	}
	if err != nil {
		return fmt.Errorf("%s: %w: %w", path, ErrDamaged, err)
	}
	return nil
}

type boltChecker struct {
	f          io.ReaderAt
	size       int64
	pageBytes  int64
	pageCount  uint64          // high-water mark of page ids
	visited    map[uint64]bool // by page id
	bucketName string          // the bucket being read; empty for the root
}

// isValidKey reports whether key is allowed in the current bucket. raft-boltdb has two buckets, and would
// treat a value with a corrupt key as missing.
func (c *boltChecker) isValidKey(key []byte, isBucket bool) bool {
	switch c.bucketName {
	case "":
		return isBucket && (string(key) == "logs" || string(key) == "conf")
	case "logs":
		return !isBucket && len(key) == 8
	default:
		return !isBucket && (bytes.Equal(key, checksummedKey) || slices.ContainsFunc(raftKeys, func(k []byte) bool { return bytes.Equal(k, key) }))
	}
}

// readMetaPages verifies both meta pages and returns the root of the newer one. Their transaction ids must be
// consecutive. The page size is read from the first, because the file may come from another machine.
func (c *boltChecker) readMetaPages() (root uint64, err error) {
	var txs, roots, counts [2]uint64
	for i := range int64(2) {
		b := make([]byte, boltPageHeaderBytes+boltMetaBytes)
		if _, err := c.f.ReadAt(b, i*c.pageBytes); err != nil {
			return 0, fmt.Errorf("meta page %d: %w", i, err)
		}
		m := b[boltPageHeaderBytes:]
		h := fnv.New64a()
		h.Write(m[:boltMetaBytes-8])
		pageBytes := int64(littleEndian.Uint32(m[8:]))
		if littleEndian.Uint32(m) != boltMagic || h.Sum64() != littleEndian.Uint64(m[boltMetaBytes-8:]) || i > 0 && pageBytes != c.pageBytes {
			return 0, fmt.Errorf("meta page %d: %w", i, errBoltPage)
		}
		c.pageBytes = pageBytes
		roots[i], counts[i], txs[i] = littleEndian.Uint64(m[16:]), littleEndian.Uint64(m[40:]), littleEndian.Uint64(m[48:])
	}
	newer := 0
	if txs[1] > txs[0] {
		newer = 1
	}
	if txs[newer] != txs[1-newer]+1 {
		return 0, fmt.Errorf("the meta pages are of transactions %d and %d: %w", txs[0], txs[1], errBoltPage)
	}
	c.pageCount = counts[newer]
	return roots[newer], nil
}

// checkPage verifies a page and its descendants, and returns their first and last key.
func (c *boltChecker) checkPage(id uint64, depth int) (first, last []byte, err error) {
	if id < 2 || id >= c.pageCount || int64(id+1)*c.pageBytes > c.size || depth > boltDepthMax {
		return nil, nil, fmt.Errorf("page %d does not exist: %w", id, errBoltPage)
	}
	head := make([]byte, boltPageHeaderBytes)
	if _, err := c.f.ReadAt(head, int64(id)*c.pageBytes); err != nil {
		return nil, nil, err
	}
	overflow := uint64(littleEndian.Uint32(head[12:]))
	if littleEndian.Uint64(head) != id || id+overflow >= c.pageCount || int64(id+overflow+1)*c.pageBytes > c.size {
		return nil, nil, fmt.Errorf("page %d: %w", id, errBoltPage)
	}
	for p := id; p <= id+overflow; p++ {
		if c.visited[p] {
			return nil, nil, fmt.Errorf("duplicate page %d: %w", p, errBoltPage)
		}
		c.visited[p] = true
	}
	b := make([]byte, int64(overflow+1)*c.pageBytes)
	if _, err := c.f.ReadAt(b, int64(id)*c.pageBytes); err != nil {
		return nil, nil, err
	}
	first, last, end, err := c.checkElements(b, depth)
	if err == nil && (int64(end)+c.pageBytes-1)/c.pageBytes != max(1, int64(overflow)+1) {
		err = errBoltPage
	}
	if err != nil {
		return nil, nil, fmt.Errorf("page %d: %w", id, err)
	}
	return first, last, nil
}

// checkElements verifies a page's elements, and also returns the offset at which the last one ends.
func (c *boltChecker) checkElements(b []byte, depth int) (first, last []byte, end int, err error) {
	flags, count := littleEndian.Uint16(b[8:]), int(littleEndian.Uint16(b[10:]))
	end = boltPageHeaderBytes + count*boltElementBytes
	if flags != boltBranchFlag && flags != boltLeafFlag || end > len(b) || flags == boltBranchFlag && count == 0 {
		return nil, nil, 0, errBoltPage
	}
	for i := range count {
		offset := boltPageHeaderBytes + i*boltElementBytes
		e := b[offset:][:boltElementBytes]
		pos, keyBytes, valueBytes := littleEndian.Uint32(e), littleEndian.Uint32(e[4:]), uint32(0)
		if flags == boltLeafFlag {
			pos, keyBytes, valueBytes = littleEndian.Uint32(e[4:]), littleEndian.Uint32(e[8:]), littleEndian.Uint32(e[12:])
		}
		if uint64(offset)+uint64(pos) != uint64(end) || uint64(end)+uint64(keyBytes)+uint64(valueBytes) > uint64(len(b)) {
			return nil, nil, 0, errBoltPage
		}
		key := b[end:][:keyBytes]
		value := b[end+int(keyBytes):][:valueBytes]
		end += int(keyBytes) + int(valueBytes)
		if i > 0 && bytes.Compare(last, key) >= 0 {
			return nil, nil, 0, errBoltPage
		}
		if i == 0 {
			first = key
		}
		last = key
		switch bucket := flags == boltLeafFlag && littleEndian.Uint32(e) == boltBucketFlag; {
		case flags == boltBranchFlag:
			childFirst, childLast, err := c.checkPage(littleEndian.Uint64(e[8:]), depth+1)
			if err != nil {
				return nil, nil, 0, err
			}
			if !bytes.Equal(childFirst, key) {
				return nil, nil, 0, errBoltPage
			}
			last = childLast
		case !bucket && littleEndian.Uint32(e) != 0 || !c.isValidKey(key, bucket):
			return nil, nil, 0, errBoltPage
		case bucket:
			c.bucketName = string(key)
			err := c.checkBucket(value, depth)
			if c.bucketName = ""; err != nil {
				return nil, nil, 0, err
			}
		}
	}
	return first, last, end, nil
}

// checkBucket verifies a bucket, whose root is either a separate page or inline in b.
func (c *boltChecker) checkBucket(b []byte, depth int) error {
	if len(b) < boltElementBytes {
		return errBoltPage
	}
	if root := littleEndian.Uint64(b); root != 0 {
		_, _, err := c.checkPage(root, depth+1)
		return err
	}
	if b = b[boltElementBytes:]; len(b) < boltPageHeaderBytes || depth > boltDepthMax {
		return errBoltPage
	}
	_, _, end, err := c.checkElements(b, depth+1)
	if err == nil && end != len(b) {
		err = errBoltPage
	}
	return err
}
