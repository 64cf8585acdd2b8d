//go:build !amd64

package crc32c

func updateLong(sum uint32, b []byte) (uint32, []byte) { return sum, b }
