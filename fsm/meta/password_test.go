package meta

import "testing"

// The hashes were computed by other programs, using the algorithms of RabbitMQ's modules.
func TestPasswordMatchesRabbitMQHashes(t *testing.T) {
	const pbkdf2Hash = "AQIDBAUGBwgJCgsMDQ4PEBiCiMcRf9XM8ZuzX8tDVkG3Z9fMpEAylX3Ttr94K19P"
	for _, c := range []struct {
		password string
		Password
		wantAlgorithm string
	}{
		{"old", Password{"AQIDBGxb0KNJl2lwiTXCqEm6tzM=", HashMD5}, HashMD5},
		{"correct horse", Password{pbkdf2Hash, HashPBKDF2}, HashPBKDF2},
		{"a", Password{HashPassword([4]byte{1}, "a"), ""}, HashSHA256},
		{"a", NewPassword(HashSHA512, []byte("salt"), "a"), HashSHA512},
	} {
		if !c.Matches(c.password) || c.Matches(c.password+"x") || c.Matches("") {
			t.Errorf("%+v should match %q and nothing else", c.Password, c.password)
		}
		if got := AlgorithmOf(c.Hash); got != c.wantAlgorithm {
			t.Errorf("AlgorithmOf(%q) = %s, want %s", c.Hash, got, c.wantAlgorithm)
		}
	}
	if got := AlgorithmOf("2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b"); got != HashSHA256 {
		t.Errorf("AlgorithmOf(hex digest) = %s, want SHA-256", got)
	}
	for _, p := range []Password{{}, {"", HashPBKDF2}, {"AQID", HashPBKDF2}, {"?", ""}, {pbkdf2Hash, "x"}, {pbkdf2Hash[:24], HashPBKDF2}} {
		if p.Matches("") || p.Matches("a") {
			t.Errorf("invalid hash %+v matches a password", p)
		}
	}
}

func BenchmarkSlowPassword(b *testing.B) {
	p := NewPassword(HashPBKDF2, make([]byte, 16), "a")
	for b.Loop() {
		p.Matches("a")
	}
}
