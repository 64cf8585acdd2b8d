package ops

import (
	"reflect"
	"testing"
)

func TestAScheduleSurvivesItsTextForm(t *testing.T) {
	for seed := range uint64(50) {
		s := Generate(seed)
		parsed, err := Parse(append([]byte("# a comment\n"), s.Marshal()...))
		if err != nil || !Recognizes(s.Marshal()) || !reflect.DeepEqual(parsed, Generate(seed)) {
			t.Fatalf("seed %d: got %+v and the error %v from:\n%s", seed, parsed, err, s.Marshal())
		}
	}
}
