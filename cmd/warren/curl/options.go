package curl

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"
)

type options struct {
	url, method, user, output, writeOut string
	caFile, certificate, key            string
	headers                             []string
	data                                []dataArg
	fail, failWithBody, head, include   bool
	follow, insecure, verbose, ipv4     bool
	maxTime, connectTimeout, retryDelay float64
	retries                             int
	retryRefused, retryAll              bool
}

// dataArg is the value of one of the --data options, with that option's name.
type dataArg struct{ option, value string }

func (o *options) addFlags(f *pflag.FlagSet) {
	f.SortFlags = false
	f.StringVar(&o.url, "url", "", "the `URL`")
	f.StringVarP(&o.method, "request", "X", "", "the `method`")
	f.StringVarP(&o.user, "user", "u", "", "`user:password` for basic authentication")
	f.StringArrayVarP(&o.headers, "header", "H", nil, "a `header` to send")
	for _, d := range [][3]string{
		{"data", "d", "`text` to send as the body, or @file to send a file with its newlines removed"}, {"data-binary", "", "`text` to send, or @file"}, {"data-raw", "", "`text` to send"},
	} {
		f.FuncP(d[0], d[1], d[2], func(value string) error {
			o.data = append(o.data, dataArg{d[0], value})
			return nil
		})
	}
	f.BoolVarP(&o.fail, "fail", "f", false, "exit with 22 if the status is 400 or higher")
	f.BoolVar(&o.failWithBody, "fail-with-body", false, "like --fail, but also print the body")
	f.BoolVarP(&o.head, "head", "I", false, "request and print only the headers")
	f.BoolVarP(&o.include, "include", "i", false, "print the headers before the body")
	f.BoolVarP(&o.verbose, "verbose", "v", false, "print the headers to standard error")
	f.BoolVarP(&o.follow, "location", "L", false, "follow redirects")
	f.StringVarP(&o.output, "output", "o", "", "write to this `file`")
	f.StringVarP(&o.writeOut, "write-out", "w", "", "`text` to print at the end; %{http_code} is the status")
	f.Float64VarP(&o.maxTime, "max-time", "m", 0, "`seconds` before each attempt times out")
	f.Float64Var(&o.connectTimeout, "connect-timeout", 0, "`seconds` before connecting times out")
	f.IntVar(&o.retries, "retry", 0, "`number` of retries after a transient error")
	f.Float64Var(&o.retryDelay, "retry-delay", 0, "`seconds` between attempts")
	f.BoolVar(&o.retryRefused, "retry-connrefused", false, "also retry if the connection is refused")
	f.BoolVar(&o.retryAll, "retry-all-errors", false, "retry after any error")
	f.BoolVarP(&o.ipv4, "ipv4", "4", false, "use only IPv4")
	f.BoolVarP(&o.insecure, "insecure", "k", false, "do not verify the server's certificate")
	f.StringVar(&o.caFile, "cacert", "", "`file` with the CA certificates to trust")
	f.StringVarP(&o.certificate, "cert", "E", "", "`file` of the client's certificate")
	f.StringVar(&o.key, "key", "", "`file` of the client's key")
	f.BoolP("silent", "s", false, "accepted for compatibility; progress is never shown")
	f.BoolP("show-error", "S", false, "accepted for compatibility; errors are always shown")
	f.BoolP("version", "V", false, "print the version")
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// requestBody joins the --data options.
func (o *options) requestBody(in io.Reader) ([]byte, error) {
	var parts [][]byte
	for _, d := range o.data {
		part, err := []byte(d.value), error(nil)
		if file, isFile := strings.CutPrefix(d.value, "@"); isFile && d.option != "data-raw" {
			if file == "-" {
				part, err = io.ReadAll(in)
			} else {
				part, err = os.ReadFile(file)
			}
			if err != nil {
				return nil, exitError(exitRead, "%v", err)
			}
			if d.option == "data" {
				part = []byte(strings.NewReplacer("\r", "", "\n", "").Replace(string(part)))
			}
		}
		parts = append(parts, part)
	}
	return bytes.Join(parts, []byte("&")), nil
}

func (o *options) newRequest(ctx context.Context, body []byte) (*http.Request, error) {
	method, url := http.MethodGet, o.url
	if o.head {
		method = http.MethodHead
	} else if o.data != nil {
		method = http.MethodPost
	}
	if !strings.Contains(url, "://") {
		url = "http://" + url
	}
	req, err := http.NewRequestWithContext(ctx, cmp.Or(o.method, method), url, bytes.NewReader(body))
	switch {
	case err != nil: // err is not shown, because it would quote a password
		return nil, exitError(exitURL, "the URL or the method is malformed")
	case req.URL.Scheme != "http" && req.URL.Scheme != "https":
		return nil, exitError(exitProtocol, "this curl is a part of Warren, and supports only http and https")
	}
	userHeaders := http.Header{}
	for _, h := range o.headers {
		name, value, ok := strings.Cut(h, ":")
		if !ok {
			return nil, exitError(exitUsage, "a header has the form 'Name: value'")
		}
		userHeaders.Add(name, strings.TrimSpace(value))
	}
	req.Header.Set("Accept", "*/*")
	if o.data != nil {
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	if user, password, _ := strings.Cut(o.user, ":"); o.user != "" {
		req.SetBasicAuth(user, password)
	}
	for name, values := range userHeaders {
		if req.Header[name] = values; values[0] == "" {
			req.Header.Del(name)
		}
	}
	req.Host = cmp.Or(userHeaders.Get("Host"), req.Host)
	return req, nil
}

func (o *options) httpClient() (*http.Client, error) {
	tlsConfig := &tls.Config{InsecureSkipVerify: o.insecure}
	if o.caFile != "" {
		text, err := os.ReadFile(o.caFile)
		if err != nil {
			return nil, exitError(exitCACert, "%v", err)
		}
		if tlsConfig.RootCAs = x509.NewCertPool(); !tlsConfig.RootCAs.AppendCertsFromPEM(text) {
			return nil, exitError(exitCACert, "%s holds no certificate", o.caFile)
		}
	}
	if o.certificate != "" {
		pair, err := tls.LoadX509KeyPair(o.certificate, cmp.Or(o.key, o.certificate))
		if err != nil {
			return nil, exitError(exitClientCert, "%v", err)
		}
		tlsConfig.Certificates = []tls.Certificate{pair}
	}
	dialer := net.Dialer{Timeout: seconds(o.connectTimeout)}
	c := &http.Client{Timeout: seconds(o.maxTime), Transport: &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: tlsConfig, TLSHandshakeTimeout: dialer.Timeout, DisableCompression: true,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			if o.ipv4 {
				network = "tcp4"
			}
			return dialer.DialContext(ctx, network, address)
		},
	}}
	if !o.follow {
		c.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	}
	return c, nil
}
