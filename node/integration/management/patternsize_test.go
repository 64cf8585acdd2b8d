package management

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"warren/node/nodetest"
)

func TestOversizedRegexpsRejected(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		b := &rolesFixture{Node: nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()}
		large := "(?:" + strings.Repeat("a?", 50) + "){1000}"
		for expression, refused := range map[string]bool{
			large: true, "((" + strings.Repeat("a?", 50) + "){30,}){1,30}": true, "^(?!" + large + ")": true,
			`^[a-z]{1,255}\.(\w{1,255}|x{1000})$`: false,
		} {
			for _, c := range [][3]string{
				{"GET", "/metrics/detailed?queue=" + url.QueryEscape(expression)},
				{"GET", "/api/queues?page=1&use_regex=true&name=" + url.QueryEscape(expression)},
				{"PUT", "/api/policies/%2F/p", fmt.Sprintf(`{"pattern":%q,"definition":{"max-length":1}}`, expression)},
				{"PUT", "/api/permissions/%2F/guest", fmt.Sprintf(`{"configure":%q,"write":"","read":""}`, expression)},
				{"PUT", "/api/topic-permissions/%2F/guest", fmt.Sprintf(`{"exchange":"amq.topic","write":%q,"read":""}`, expression)},
			} {
				got := b.send("guest", c[0], c[1], c[2])
				if refused && (got.status != http.StatusBadRequest || !strings.Contains(got.body, "repetitions")) || !refused && got.status >= 300 {
					t.Errorf("%s %.30s with %.20s: %d, want refused: %t", c[0], c[1], expression, got.status, refused)
				}
			}
		}
	})
}
