// Package curl is the image's `curl`: one HTTP request, with the options and exit codes that health
// checks and entry scripts use. It refuses every other option. Debian's curl and its libraries
// would not fit into the image.
package curl

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warren/management/client"
)

// The exit codes of curl.
const (
	exitProtocol    = 1
	exitUsage       = 2
	exitURL         = 3
	exitResolve     = 6
	exitConnect     = 7
	exitHTTP        = 22
	exitWrite       = 23
	exitRead        = 26
	exitTimeout     = 28
	exitReceive     = 56
	exitClientCert  = 58
	exitCertificate = 60
	exitCACert      = 77
)

func exitError(exit int, format string, args ...any) error {
	return &client.Error{Exit: exit, Text: fmt.Sprintf("curl: (%d) %s", exit, fmt.Sprintf(format, args...))}
}

// Command is `curl`.
func Command() *cobra.Command {
	var o options
	c := &cobra.Command{
		Use: "curl [options] URL", Short: "Make one HTTP request. This is Warren's minimal replacement for curl, and supports only the options below.",
		SilenceUsage: true, SilenceErrors: true, DisableFlagsInUseLine: true, Version: "of Warren, for health checks",
		Args: cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, args []string) error {
			if o.url != "" {
				args = append(args, o.url)
			}
			if len(args) != 1 {
				return exitError(exitUsage, "give exactly one URL")
			}
			o.url = args[0]
			return o.run(c.Context(), c.InOrStdin(), c.OutOrStdout(), c.ErrOrStderr())
		},
	}
	o.addFlags(c.Flags())
	c.SetFlagErrorFunc(func(_ *cobra.Command, err error) error {
		return exitError(exitUsage, "%v. This curl is a part of Warren: `curl --help` lists its options", err)
	})
	return c
}

// writeOutField matches a variable of --write-out.
var writeOutField = regexp.MustCompile(`%\{[^}]*\}`)

func (o *options) run(ctx context.Context, in io.Reader, out, trace io.Writer) error {
	for _, field := range writeOutField.FindAllString(o.writeOut, -1) {
		if field != "%{http_code}" && field != "%{response_code}" {
			return exitError(exitUsage, "this curl is a part of Warren, and --write-out has %%{http_code} but not %s", field)
		}
	}
	body, err := o.requestBody(in)
	if err != nil {
		return err
	}
	hc, err := o.httpClient()
	if err != nil {
		return err
	}
	defer hc.CloseIdleConnections()
	status, err := o.sendAttempt(ctx, hc, body, out, trace, o.retries <= 0)
	for n := 1; errors.Is(err, errRetry); n++ {
		delay := time.Second << min(n-1, 9)
		if o.retryDelay > 0 {
			delay = seconds(o.retryDelay)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(delay):
		}
		status, err = o.sendAttempt(ctx, hc, body, out, trace, n == o.retries)
	}
	text := writeOutField.ReplaceAllLiteralString(o.writeOut, fmt.Sprintf("%03d", status))
	fmt.Fprint(out, strings.NewReplacer(`\n`, "\n", `\r`, "\r", `\t`, "\t", "%%", "%").Replace(text))
	return err
}

// errRetry marks a failed attempt that --retry covers.
var errRetry = errors.New("try again")

func (o *options) sendAttempt(ctx context.Context, hc *http.Client, body []byte, out, trace io.Writer, isLast bool) (status int, err error) {
	req, err := o.newRequest(ctx, body)
	if err != nil {
		return 0, err
	}
	resp, err := hc.Do(req)
	if err != nil {
		exit := exitCodeFor(err)
		if !isLast && (o.retryAll || exit == exitTimeout || exit == exitResolve || exit == exitConnect && o.retryRefused) {
			return 0, errRetry
		}
		return 0, exitError(exit, "%v", err)
	}
	defer resp.Body.Close()
	status = resp.StatusCode
	failed := status >= 400 && (o.fail || o.failWithBody)
	if !isLast && (isTransientStatus(status) || failed && o.retryAll) {
		return status, errRetry
	}
	head, err := httputil.DumpResponse(resp, false)
	if err != nil {
		return status, exitError(exitReceive, "%v", err)
	}
	if o.verbose {
		fmt.Fprintf(trace, "> %s %s\n", req.Method, req.URL.RequestURI())
		for line := range strings.Lines(string(head)) {
			fmt.Fprint(trace, "< ", line)
		}
	}
	if !o.include && !o.head {
		head = nil
	}
	var content io.Reader = resp.Body
	if failed && !o.failWithBody {
		content = http.NoBody
	}
	if head != nil || !failed || o.failWithBody {
		if err := o.writeResponse(out, head, content); err != nil {
			return status, err
		}
	}
	if failed {
		return status, exitError(exitHTTP, "The requested URL returned error: %d", status)
	}
	return status, nil
}

func isTransientStatus(status int) bool {
	return status == http.StatusRequestTimeout || status == http.StatusTooManyRequests ||
		status == http.StatusInternalServerError || status >= http.StatusBadGateway && status <= http.StatusGatewayTimeout
}

// writeResponse copies a response to standard output, or to the file of --output.
func (o *options) writeResponse(out io.Writer, head []byte, content io.Reader) error {
	if o.output != "" && o.output != "-" {
		f, err := os.Create(o.output)
		if err != nil {
			return exitError(exitWrite, "%v", err)
		}
		defer f.Close()
		out = f
	}
	_, err := out.Write(head)
	if err == nil {
		_, err = io.Copy(out, content)
	}
	if err != nil {
		return exitError(exitCodeFor(err), "%v", err)
	}
	return nil
}

func exitCodeFor(err error) int {
	var (
		pathErr *os.PathError
		dnsErr  *net.DNSError
		netErr  net.Error
		opErr   *net.OpError
		certErr *tls.CertificateVerificationError
	)
	switch {
	case errors.As(err, &pathErr):
		return exitWrite
	case errors.As(err, &dnsErr):
		return exitResolve
	case errors.As(err, &netErr) && netErr.Timeout():
		return exitTimeout
	case errors.As(err, &opErr) && opErr.Op == "dial":
		return exitConnect
	case errors.As(err, &certErr):
		return exitCertificate
	}
	return exitReceive
}
