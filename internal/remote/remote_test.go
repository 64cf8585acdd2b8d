package remote

import (
	"context"
	"errors"
	"math"
	"slices"
	"testing"

	"warren/internal/fields"
)

// recorder is a Caller.
type recorder struct {
	served string
	err    error
}

func (r *recorder) Fail(err error) { r.err = err }

func TestTablePassesEachVariantToItsHandler(t *testing.T) {
	plain := New(7, fields.Nothing, fields.Nothing)
	first := New(Kind(7).Variant(0), fields.Text[string], fields.Nothing)
	var table Table[*recorder]
	table.Add(plain, func(r *recorder, _ struct{}) { r.served = "plain" })
	table.Add(first, func(r *recorder, text string) { r.served = text })

	for _, c := range []struct {
		name   string
		number uint8
		body   []byte
		want   string
		err    error
	}{
		{name: "no variant", number: 7, want: "plain"},
		{name: "variant", number: 7, body: first.AppendRequest(nil, "text"), want: "text"},
		{name: "field of a later release", number: 7, body: []byte{0, 1, 'a', 99}, want: "a"},
		{name: "cut short", number: 7, body: []byte{0, 5}, err: ErrMalformed},
		{name: "unknown number", number: 8},
	} {
		var r recorder
		isKnown := table.Serve(&r, c.number, c.body)
		if isKnown != (c.number == 7) || r.served != c.want || !errors.Is(r.err, c.err) {
			t.Errorf("%s: known %v, %+v", c.name, isKnown, r)
		}
	}
}

func TestUnknownVariantFails(t *testing.T) {
	var table Table[*recorder]
	table.Add(New(Kind(7).Variant(0), fields.Nothing, fields.Nothing), func(*recorder, struct{}) {})

	var r recorder
	if isKnown := table.Serve(&r, 7, []byte{1}); !isKnown || !errors.Is(r.err, ErrMalformed) {
		t.Errorf("known %v, %+v", isKnown, r)
	}
}

func TestRequestWithoutVariantKeepsItsFirstByte(t *testing.T) {
	var table Table[*recorder]
	table.Add(New(7, fields.Raw, fields.Nothing), func(r *recorder, body []byte) { r.served = string(body) })

	for first := range 256 {
		var r recorder
		body := []byte{byte(first), 1}
		if table.Serve(&r, 7, body); r.served != string(body) {
			t.Errorf("%v arrives as %v", body, []byte(r.served))
		}
	}
}

func TestEachAttemptBuildsItsRequest(t *testing.T) {
	var sent []byte
	twice := func(_ context.Context, number uint8, appendBody func([]byte) []byte) ([]byte, error) {
		sent = appendBody(appendBody([]byte{number}))
		return []byte{1}, nil
	}

	attempt := 0
	got, err := New(9, fields.Uint[int], fields.Bool).SendFunc(t.Context(), twice, func() int { attempt++; return attempt })
	if !got || err != nil || !slices.Equal(sent, []byte{9, 1, 2}) {
		t.Errorf("sent %v, and got %v, %v", sent, got, err)
	}
}

func TestRequestThatCannotBeEncodedFailsWithItsCause(t *testing.T) {
	accept := func(_ context.Context, _ uint8, appendBody func([]byte) []byte) ([]byte, error) {
		appendBody(nil)
		return []byte("true"), nil
	}
	if got, err := JSON[float64, bool](1).Send(t.Context(), accept, math.NaN()); got || err == nil {
		t.Errorf("got %v, %v", got, err)
	}
}
