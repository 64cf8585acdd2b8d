package api

import (
	"math"
	"testing"
	"time"

	"warren/mq"
)

func TestPropertiesEncodesAllFieldTypes(t *testing.T) {
	got := string(Properties(mq.Table{
		{Key: "nil", Value: nil}, {Key: "yes", Value: true}, {Key: "big", Value: uint64(math.MaxUint64)},
		{Key: "nan", Value: math.NaN()}, {Key: "inf", Value: float32(math.Inf(-1))}, {Key: "bytes", Value: []byte("a\xff")},
		{Key: "time", Value: time.Unix(17, 0)}, {Key: "price", Value: mq.Decimal{Scale: 2, Value: 1999}},
		{Key: "list", Value: []any{int8(1), mq.Table{{Key: "a", Value: "b"}}}}, {Key: "yes", Value: "again"}, {Key: "bad\xffkey", Value: "bad\xfftext"},
	}))
	want := `{"bad�key":"bad�text","big":18446744073709551615,"bytes":"a�","inf":"-Inf","list":[1,{"a":"b"}],"nan":"NaN","nil":null,"price":19.99,"time":17,"yes":true}`
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if got := string(Properties(nil)); got != "{}" {
		t.Errorf("Properties(nil) = %s, want {}", got)
	}
}
