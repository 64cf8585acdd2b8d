package curl

import (
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"warren/management/client"
)

func runCurl(t *testing.T, args ...string) (string, int) {
	t.Helper()
	var out strings.Builder
	c := Command()
	c.SetArgs(args)
	c.SetIn(strings.NewReader("a\nb\n"))
	c.SetOut(&out)
	var exit *client.Error
	if err := c.ExecuteContext(t.Context()); errors.As(err, &exit) {
		return out.String(), exit.Exit
	} else if err != nil {
		t.Fatal(err)
	}
	return out.String(), 0
}

func TestOutputAndExitCodesMatchCurl(t *testing.T) {
	var attempts atomic.Int32
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch user, password, _ := r.BasicAuth(); {
		case r.URL.Path == "/moved":
			w.Header().Set("Location", "/")
			w.WriteHeader(http.StatusFound)
		case r.URL.Path == "/hangs":
			<-r.Context().Done()
		case r.URL.Path == "/down", r.URL.Path == "/late" && attempts.Add(1) < 3:
			http.Error(w, "down", http.StatusServiceUnavailable)
		default:
			body, _ := io.ReadAll(r.Body)
			fmt.Fprint(w, strings.Join(strings.Fields(fmt.Sprintf("%s %s %s %s %s %s", r.Method, r.RequestURI, user, password, r.Header.Get("Content-Type"), body)), " "))
		}
	})
	plain, secure := httptest.NewServer(handler), httptest.NewUnstartedServer(handler)
	defer plain.Close()
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	defer secure.Close()
	file := filepath.Join(t.TempDir(), "out")
	expand := strings.NewReplacer("URL", plain.URL, "HOST", plain.Listener.Addr().String(), "TLS", secure.URL)
	check := func(line, want string, exit int) {
		t.Helper()
		args := strings.Fields(expand.Replace(line))
		for i := range args {
			args[i] = strings.Replace(args[i], "FILE", file, 1)
		}
		if out, got := runCurl(t, args...); out != want || got != exit {
			t.Errorf("curl %s: %q and %d, want %q and %d", line, out, got, want, exit)
		}
	}
	check("-fsS HOST", "GET /", 0)
	check("-f URL/api/%2F -u a:b:c", "GET /api/%2F a b:c", 0)
	check("-f http://a:b@HOST", "GET / a b", 0)
	check("URL/down", "down\n", 0)
	check("--fail --silent URL/down", "", exitHTTP)
	check("--fail-with-body URL/down", "down\n", exitHTTP)
	check(`-s -o FILE -w %{http_code}\n URL/down`, "503\n", 0)
	check("-XPUT -H content-type:application/json -d @- URL", "PUT / application/json ab", 0)
	check("--data-binary @- --data-raw @c URL", "POST / application/x-www-form-urlencoded a b &@c", 0)
	check("-w %{http_code} URL/moved", "302", 0)
	check("-L URL/moved", "GET /", 0)
	check("-f --retry 1 --retry-delay 0.001 URL/down", "", exitHTTP)
	check("-f --retry 2 --retry-delay 0.001 URL/late", "GET /late", 0)
	check("-m 0.01 URL/hangs", "", exitTimeout)
	check("TLS", "", exitCertificate)
	check("-k TLS", "GET /", 0)
	check("--cacert FILE TLS", "", exitCACert)
	check("--ntlm URL", "", exitUsage)
	check("-w %{time_total} URL", "", exitUsage)
	check("URL URL", "", exitUsage)
	check("telnet://HOST", "", exitProtocol)
	if text, err := os.ReadFile(file); string(text) != "down\n" {
		t.Errorf("--output wrote %q, %v", text, err)
	}
	if out, _ := runCurl(t, "-I", plain.URL); !strings.HasPrefix(out, "HTTP/1.1 200 OK\r\n") {
		t.Errorf("--head printed %q", out)
	}
	plain.Close()
	check("-w %{http_code} URL", "000", exitConnect)
}
