package remote

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"warren/test/sim/cluster"
)

// ErrNotFound is the error of a response with status 404.
var ErrNotFound = errors.New("not found")

// Request sends JSON to the HTTP API of the member at an index, and decodes the response into result unless that is nil.
func Request(c *cluster.Cluster, node int, method, path string, body, result any) error {
	var encoded []byte
	if body != nil {
		encoded, _ = json.Marshal(body) // cannot fail for the callers' values
	}
	text, err := RequestRaw(c, node, method, path, encoded)
	if err == nil && result != nil {
		return json.Unmarshal(text, result)
	}
	return err
}

// RequestRaw sends a body of any format to the HTTP API of the member at an index, and returns the response
// body.
func RequestRaw(c *cluster.Cluster, node int, method, path string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), ResponseWait)
	defer cancel()
	client, base := c.HTTP(c.Node(node))
	req, err := http.NewRequestWithContext(ctx, method, base+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.SetBasicAuth("guest", "guest")
	req.Header.Set("Content-Type", "application/json")
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	switch {
	case resp.StatusCode == http.StatusNotFound:
		return nil, fmt.Errorf("%s %s: %w", method, path, ErrNotFound)
	case resp.StatusCode >= http.StatusMultipleChoices:
		return nil, fmt.Errorf("%s %s: status %d: %s", method, path, resp.StatusCode, bytes.TrimSpace(text))
	}
	return text, err
}

// Remove deletes an object. It also succeeds if the object does not exist.
func Remove(c *cluster.Cluster, node int, path string) error {
	if err := Request(c, node, http.MethodDelete, path, nil, nil); !errors.Is(err, ErrNotFound) {
		return err
	}
	return nil
}
