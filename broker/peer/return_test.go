package peer

import (
	"bytes"
	"reflect"
	"testing"

	"warren/internal/fields"
)

func TestReturnRoundTrip(t *testing.T) {
	for _, want := range []Return{{Kind: FrameReturn}, {FrameFail, []byte("annotations")}} {
		p := fields.Read(want.Append(nil))
		if got := ReadReturn(&p); p.Done() != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, %v; want %+v", got, p.Done(), want)
		}
	}
	if got := (Return{Kind: FrameFail}).Append(nil); !bytes.Equal(got, []byte{FrameFail}) {
		t.Errorf("got %v without annotations, want only the kind", got)
	}
}
