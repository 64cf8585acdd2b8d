package tuning

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestDrawCoversMinimumAndProductionValues(t *testing.T) {
	const draws = 2000
	rnd := rand.New(rand.NewPCG(1, 1))
	production, minimum := map[string]int{}, map[string]int{}
	for range draws {
		l := Draw(rnd)
		if err := l.Validate(); err != nil {
			t.Fatal(err)
		}
		for _, f := range l.fields() {
			switch reflect.ValueOf(l).FieldByName(f.name).Int() {
			case 0:
				production[f.name]++
			case int64(f.minValue):
				minimum[f.name]++
			}
		}
	}
	for f := range reflect.TypeFor[Limits]().Fields() {
		if slices.Contains([]string{"LookAheadKeys", "StandbySlackBytes", "AppendPartBytes", "InboxRequests"}, f.Name) { // left to the tests of their features
			continue
		}
		if n := production[f.Name]; n < draws*4/10 || n > draws*6/10 || minimum[f.Name] == 0 {
			t.Errorf("%s: of %d draws %d are the production value and %d the minimum", f.Name, draws, n, minimum[f.Name])
		}
	}
}

func TestValidateNamesInvalidField(t *testing.T) {
	if err := (Limits{KeysRemembered: 7}).Validate(); err == nil || !strings.Contains(err.Error(), "KeysRemembered") {
		t.Errorf("Validate = %v, want an error that names KeysRemembered", err)
	}
}

func TestLowerNeverRaises(t *testing.T) {
	for limit, want := range map[int]int{0: 10, 3: 3, 11: 10} {
		if got := Lower(limit, 10); got != want {
			t.Errorf("Lower(%d, 10) = %d, want %d", limit, got, want)
		}
	}
}
