package shard

import (
	"warren/mq"
)

const partBytes = 256 << 10 // size of one part of a large message

const (
	tinyMemory = 64 << 10 // memory limit for bodies
	largeBody  = 5*partBytes + 1000
)

func args(kv ...any) (t mq.Table) {
	for i := 0; i < len(kv); i += 2 {
		t = append(t, mq.Field{Key: kv[i].(string), Value: kv[i+1]})
	}
	return t
}
