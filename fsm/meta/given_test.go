package meta

import (
	"bytes"
	"reflect"
	"testing"

	"warren/internal/fields"
	"warren/mq"
)

// An older build treats the annotation added by WithGiven as an ordinary key of the policy definition, and
// sorts it with the other keys.
func TestGivenAnnotationEncodingMatchesOlderBuilds(t *testing.T) {
	definition := mq.Table{{Key: "max-length", Value: int64(5)}, {Key: "z", Value: true}}
	originalValues := mq.Table{{Key: "max-length", Value: "5"}}
	p := &Policy{VHost: "/", Name: "p", Definition: definition, Given: originalValues}
	olderBuildPolicy := &Policy{VHost: "/", Name: "p", Definition: mq.Table{definition[0], {Key: originalValuesKey, Value: originalValues}, definition[1]}}
	if !bytes.Equal(encodeRecord(p), encodeRecord(olderBuildPolicy)) {
		t.Errorf("encoding = %q, want %q", encodeRecord(p), encodeRecord(olderBuildPolicy))
	}
	d := fields.Read(encodeRecord(p))
	if got := decodeRecord[Policy](&d); !reflect.DeepEqual(got, p) {
		t.Errorf("decoded policy = %+v, want %+v", got, p)
	}
}
