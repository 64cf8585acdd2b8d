package ops

import (
	"bytes"
	"strings"
	"testing"
)

func TestASeedAlwaysGivesTheSameSchedule(t *testing.T) {
	for seed := range uint64(50) {
		if !bytes.Equal(Generate(seed).Marshal(), Generate(seed).Marshal()) {
			t.Errorf("seed %d gives two schedules", seed)
		}
	}
}

func TestAScheduleSurvivesItsText(t *testing.T) {
	for seed := range uint64(50) {
		text := Generate(seed).Marshal()
		s, err := Parse(append([]byte("# a comment\n"), text...))
		if err != nil || !bytes.Equal(s.Marshal(), text) {
			t.Errorf("seed %d changes when it is parsed: %v", seed, err)
		}
	}
}

func TestParseNamesTheStepThatIsWrong(t *testing.T) {
	for _, step := range []string{`{"Op":"basic.get","Qeue":"q0"}`, `{"Op":"basic.get","Client":2}`, `{"Op":"basic.get","Client":1}`} {
		if _, err := Parse([]byte(`{"Clients":[{},{"STOMP":"1.2"}]}` + "\n" + step)); err == nil || !strings.Contains(err.Error(), "step 1") {
			t.Errorf("%s: got %v", step, err)
		}
	}
}
