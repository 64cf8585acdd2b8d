// Package admin implements the container image's `rabbitmqadmin`, for entry scripts that declare a topology.
// Each command is one request to the HTTP API. It accepts the syntax of rabbitmqadmin version 1 (name=value)
// and of version 2 (--name value), prints results as version 1 does, and rejects unsupported commands.
package admin

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"warren/internal/typed"
	"warren/management/client"
)

// Command is `rabbitmqadmin`.
func Command() *cobra.Command {
	return &cobra.Command{
		Use: "rabbitmqadmin", DisableFlagParsing: true, Args: cobra.ArbitraryArgs, SilenceUsage: true, SilenceErrors: true,
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
		RunE: func(c *cobra.Command, args []string) error {
			if err := run(c.Context(), args, c.InOrStdin(), c.OutOrStdout()); err != nil {
				return &client.Error{Exit: 1, Text: "rabbitmqadmin: " + err.Error()}
			}
			return nil
		},
	}
}

func run(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	l, err := parseCommandLine(args, os.Getenv)
	if err != nil {
		return err
	}
	if l.options["help"] != "" {
		_, err := io.WriteString(out, helpText())
		return err
	}
	body, err := l.requestBody(in)
	if err != nil {
		return err
	}
	response, err := l.sendRequest(ctx, body)
	if err != nil {
		return err
	}
	return l.printResult(out, response)
}

// sendRequest makes the request, and returns the body of a successful response.
func (l *commandLine) sendRequest(ctx context.Context, body []byte) ([]byte, error) {
	hc, err := l.httpClient()
	if err != nil {
		return nil, err
	}
	defer hc.CloseIdleConnections()
	method, path, err := l.methodAndPath()
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, method, l.baseURL()+"/api/"+path, bytes.NewReader(body))
	if err != nil { // err is not returned, because it could quote a password
		return nil, errors.New("the host, port or base URI is malformed")
	}
	if req.URL.User == nil || l.options["username"] != "" {
		req.SetBasicAuth(cmp.Or(l.options["username"], "guest"), cmp.Or(l.options["password"], "guest"))
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := hc.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode < 300 || resp.StatusCode == http.StatusNotFound && l.options["idempotently"] != "" && method == http.MethodDelete {
		return text, err
	}
	var failure struct{ Reason any }
	if json.Unmarshal(text, &failure) != nil || failure.Reason == nil {
		failure.Reason = "no reason was given"
	}
	return nil, fmt.Errorf("%s /api/%s: %s: %v", method, path, resp.Status, failure.Reason)
}

// baseURL returns the URL without the /api suffix.
func (l *commandLine) baseURL() string {
	scheme, port := "http://", "15672"
	if l.options["ssl"] != "" {
		scheme, port = "https://", "15671"
	}
	root := cmp.Or(l.options["base-uri"], scheme+net.JoinHostPort(cmp.Or(l.options["host"], "localhost"), cmp.Or(l.options["port"], port)))
	// The --path-prefix of rabbitmqadmin version 2 includes /api.
	return strings.TrimSuffix(strings.TrimRight(strings.TrimRight(root, "/")+"/"+strings.Trim(l.options["path-prefix"], "/"), "/"), "/api")
}

func (l *commandLine) httpClient() (*http.Client, error) {
	text := cmp.Or(l.options["timeout"], "120")
	if strings.Trim(text, "0123456789.") == "" {
		text += "s"
	}
	timeout, err := typed.Duration(text)
	if err != nil {
		return nil, fmt.Errorf("--timeout takes a number of seconds: %w", err)
	}

	tlsConfig := &tls.Config{InsecureSkipVerify: l.options["insecure"] != ""}
	if file := l.options["ssl-ca-cert-file"]; file != "" {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		if tlsConfig.RootCAs = x509.NewCertPool(); !tlsConfig.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("%s holds no certificate", file)
		}
	}
	if file := l.options["ssl-cert-file"]; file != "" {
		pair, err := tls.LoadX509KeyPair(file, cmp.Or(l.options["ssl-key-file"], file))
		if err != nil {
			return nil, err
		}
		tlsConfig.Certificates = []tls.Certificate{pair}
	}
	return &http.Client{
		Timeout: timeout, Transport: &http.Transport{TLSClientConfig: tlsConfig},
		// A redirect would turn a POST into a GET, which succeeds and changes nothing.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}, nil
}
