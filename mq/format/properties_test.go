package format

import (
	"bytes"
	"encoding/hex"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"warren/mq"
	"warren/mq/basic"
	"warren/mq/fieldtable"
)

func TestPropertiesEncoding(t *testing.T) {
	allProperties := basic.Properties{
		Present:     0xfffc,
		ContentType: "ct", ContentEncoding: "ce", Headers: sampleTable, DeliveryMode: 2, Priority: 9,
		CorrelationID: "ci", ReplyTo: "rt", Expiration: "100", MessageID: "mi",
		Timestamp: time.Unix(1700000000, 0).UTC(), Type: "ty", UserID: "ui", AppID: "ai",
	}
	allProperties.SetClusterID("cl")
	for name, c := range map[string]struct {
		p     basic.Properties
		bytes string
	}{
		"none": {basic.Properties{}, "0000"},
		"all": {allProperties, "fffc 026374 026365 0000000e 036b6579 53 00000005 76616c7565 02 09" +
			"026369 027274 03313030 026d69 000000006553f100 027479 027569 026169 02636c"},
		"persistent":            {basic.Properties{Present: basic.HasDeliveryMode, DeliveryMode: 2}, "1000 02"},
		"present but empty":     {basic.Properties{Present: basic.HasType | basic.HasHeaders}, "2020 00000000 00"},
		"first and last":        {basic.Properties{Present: basic.HasContentType | basic.HasAppID, ContentType: "a", AppID: "b"}, "8008 0161 0162"},
		"text that is not utf8": {basic.Properties{Present: basic.HasMessageID, MessageID: "\xc3\x28"}, "0080 02c328"},
	} {
		t.Run(name, func(t *testing.T) {
			b := unhex(t, c.bytes)
			if got := basic.Append(nil, c.p); !bytes.Equal(got, b) {
				t.Errorf("encoded %x, want %x", got, b)
			}
			got, err := basic.Parse(b)
			if err != nil || !reflect.DeepEqual(got, c.p) {
				t.Errorf("decoded %+v, %v", got, err)
			}
			mode, priority, expiration, headers, userID, err := basic.PeekPublish(b)
			if err != nil || mode != c.p.DeliveryMode || priority != c.p.Priority ||
				string(expiration) != c.p.Expiration || string(userID) != c.p.UserID {
				t.Errorf("PeekProperties: mode = %d, priority = %d, expiration = %q, user ID = %q, err = %v", mode, priority, expiration, userID, err)
			}
			if c.p.Has(basic.HasHeaders) != (headers != nil) || headers != nil && !bytes.Equal(headers, fieldtable.Append(nil, c.p.Headers)) {
				t.Errorf("PeekProperties returned the wrong headers: %x", headers)
			}
			for n := range b {
				_, err := basic.Parse(b[:n:n])
				checkError(t, err, mq.SyntaxError, "content properties")
				_, _, _, _, _, err = basic.PeekPublish(b[:n:n])
				checkError(t, err, mq.SyntaxError, "content properties")
			}
		})
	}
}

func TestMalformedProperties(t *testing.T) {
	for name, c := range map[string]struct{ bytes, text string }{
		"more flags announced":  {"0001 0000", "unknown property flags"},
		"an unused flag":        {"0002", "unknown property flags"},
		"trailing octets":       {"1000 02 02", "trailing octets"},
		"4 GiB of headers":      {"2000 ffffffff 00", "too short"},
		"string past the end":   {"8000 ff 61", "too short"},
		"half a timestamp":      {"0040 00000000", "too short"},
		"flags without content": {"fffc", "too short"},
	} {
		t.Run(name, func(t *testing.T) {
			b := unhex(t, c.bytes)
			_, err := basic.Parse(b)
			checkError(t, err, mq.SyntaxError, c.text)
			_, _, _, _, _, err = basic.PeekPublish(b)
			checkError(t, err, mq.SyntaxError, c.text)
		})
	}
}

var sampleTable = mq.Table{{Key: "key", Value: "value"}}

func unhex(t testing.TB, s string) []byte {
	t.Helper()
	b, err := hex.DecodeString(strings.ReplaceAll(s, " ", ""))
	if err != nil {
		t.Fatalf("invalid hex in the test: %v", err)
	}
	return b
}

func checkError(t *testing.T, err error, code mq.Code, text string) {
	t.Helper()
	var e *mq.Error
	if !errors.As(err, &e) {
		t.Fatalf("got error %v, want an *mq.Error %d", err, code)
	}
	if e.Code != code || !strings.Contains(e.Text, text) {
		t.Fatalf("got %d %q, want %d %q", e.Code, e.Text, code, text)
	}
}

func makeTable(kv ...any) (t mq.Table) {
	for i := 0; i < len(kv); i += 2 {
		t = append(t, mq.Field{Key: kv[i].(string), Value: kv[i+1]})
	}
	return t
}
