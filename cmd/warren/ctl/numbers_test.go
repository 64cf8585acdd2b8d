package ctl

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestNumbersKeepPrecision(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, `{"rows":[{"keys":"header.id","values":1234567890123456789},{"keys":"header.weight","values":1.5},{"keys":"header.both","values":[1234567890123456789,{"a":1234567890123456789}]}]}`)
	}))
	defer srv.Close()
	for formatter, want := range map[string]string{
		"table": "header.id\t1234567890123456789\nheader.weight\t1.5\nheader.both\t[1234567890123456789, [{\"a\",1234567890123456789}]]\n",
		"json":  "[\n{\"keys\":\"header.id\",\"values\":1234567890123456789}\n,{\"keys\":\"header.weight\",\"values\":1.5}\n,{\"keys\":\"header.both\",\"values\":[1234567890123456789,{\"a\":1234567890123456789}]}\n]\n",
	} {
		got, exit, errText := runCtl(t, "", "--data-dir", t.TempDir(), "--node", srv.URL, "--user", "u", "--formatter", formatter, "-s", "peek", "q", "1")
		if exit != 0 || got != want {
			t.Errorf("exit %d, %s\ngot  %s\nwant %s", exit, errText, got, want)
		}
	}
}
