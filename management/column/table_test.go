package column

import (
	"encoding/json"
	"maps"
	"slices"
	"testing"

	"warren/management/api"
)

func TestFieldsAreThoseOfTheJSON(t *testing.T) {
	secure := api.Connection{Protocol: "STOMP 1.2", ConnectionTLS: api.ConnectionTLS{Protocol: new("tlsv1.3")}}
	for _, v := range []any{api.Connection{}, &secure, api.Channel{}, api.Consumer{}, api.WaitingList{}} {
		encoded, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		var object map[string]any
		if err := json.Unmarshal(encoded, &object); err != nil {
			t.Fatal(err)
		}

		got, want := slices.Sorted(maps.Keys(Fields(v))), slices.Sorted(maps.Keys(object))
		if !slices.Equal(got, want) {
			t.Errorf("%T has %v, want %v", v, got, want)
		}
	}
}
