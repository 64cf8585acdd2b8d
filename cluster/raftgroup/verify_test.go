package raftgroup

import (
	"testing"

	"warren/cluster/clustertest"
)

func TestVerificationIsShared(t *testing.T) {
	var s verifier
	result := make(chan error)
	verify := func() error { return <-result }
	first := s.join(verify)
	if s.join(verify) != first {
		t.Error("a second verification started while the first was pending")
	}
	result <- clustertest.Err
	<-first.done
	next := s.join(verify)
	if first.err == nil || next == first {
		t.Fatalf("the first verification returned %v, and was reused: %v", first.err, next == first)
	}
	result <- nil
}
