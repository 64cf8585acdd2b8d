package linktest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"slices"
)

// Object is a JSON object.
type Object = map[string]any

// Request sends a request to the HTTP API, with body as JSON unless it is nil.
func (c *Cluster) Request(method, path string, body any) (status int, response []byte) {
	c.t.Helper()
	var encoded []byte
	if body != nil {
		var err error
		encoded, err = json.Marshal(body)
		c.check(err)
	}
	client, base := c.HTTP(c.Node(c.Via))
	req, err := http.NewRequestWithContext(c.t.Context(), method, base+path, bytes.NewReader(encoded))
	c.check(err)
	user := cmp.Or(c.User, "guest")
	req.SetBasicAuth(user, user)
	req.Header.Set("Content-Type", "application/json")
	resp, err := client.Do(req)
	c.check(err)
	defer resp.Body.Close()
	response, err = io.ReadAll(resp.Body)
	c.check(err)
	return resp.StatusCode, response
}

// Do is like Request, but requires success. It decodes the response into result unless that is nil.
func (c *Cluster) Do(method, path string, body, result any) {
	c.t.Helper()
	status, response := c.Request(method, path, body)
	if status >= http.StatusMultipleChoices {
		c.t.Fatalf("%s %s: status %d: %s", method, path, status, response)
	}
	if result != nil {
		c.check(json.Unmarshal(response, result))
	}
}

func parameterPath(component, name string) string {
	return "/api/parameters/" + component + "/%2F/" + url.PathEscape(name)
}

// SetParameter sets a runtime parameter.
func (c *Cluster) SetParameter(component, name string, value any) {
	c.t.Helper()
	c.Do(http.MethodPut, parameterPath(component, name), Object{"value": value}, nil)
}

// ClearParameter deletes a runtime parameter.
func (c *Cluster) ClearParameter(component, name string) {
	c.t.Helper()
	c.Do(http.MethodDelete, parameterPath(component, name), nil, nil)
}

// SetPolicy sets a policy. applyTo is "queues", "exchanges" or "all".
func (c *Cluster) SetPolicy(name, pattern, applyTo string, definition Object) {
	c.t.Helper()
	c.Do(http.MethodPut, "/api/policies/%2F/"+url.PathEscape(name), Object{"pattern": pattern, "apply-to": applyTo, "definition": definition}, nil)
}

// Shovels returns the status of all shovels.
func (c *Cluster) Shovels() (shovels []Object) {
	c.t.Helper()
	c.Do(http.MethodGet, "/api/shovels", nil, &shovels)
	return shovels
}

// FederationLinks returns the status of all federation links.
func (c *Cluster) FederationLinks() (links []Object) {
	c.t.Helper()
	c.Do(http.MethodGet, "/api/federation-links", nil, &links)
	return links
}

// AwaitShovel waits until a shovel is in a state, such as "running", and returns its status.
func (c *Cluster) AwaitShovel(name, state string) (status Object) {
	c.t.Helper()
	c.Await("the shovel "+name+" to be "+state, func() bool {
		return slices.ContainsFunc(c.Shovels(), func(s Object) bool {
			status = s
			return s["name"] == name && s["state"] == state
		})
	})
	return status
}

// AwaitFederation waits until exactly count federation links are running.
func (c *Cluster) AwaitFederation(count int) {
	c.t.Helper()
	c.Await("the federation links to run", func() bool {
		return len(slices.DeleteFunc(c.FederationLinks(), func(s Object) bool { return s["status"] != "running" })) == count
	})
}
