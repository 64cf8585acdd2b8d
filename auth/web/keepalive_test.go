package web

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"warren/mq"
)

func TestRequestThatMeetsAKeepAliveTimeoutIsRepeated(t *testing.T) {
	for name, timeOut := range map[string]func(http.ResponseWriter){
		"closed": func(http.ResponseWriter) { panic(http.ErrAbortHandler) },
		"408":    func(w http.ResponseWriter) { w.WriteHeader(http.StatusRequestTimeout) },
	} {
		var requests atomic.Int32
		server := &fakeServer{Server: httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if requests.Add(1) == 2 {
				timeOut(w)
			}
			fmt.Fprint(w, "allow")
		}))}
		t.Cleanup(server.Close)
		c := server.config()
		c.Post = true

		b := New(c, nil)
		for range 2 {
			if _, err := b.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "a", Password: "p"}); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}
