package settings

import (
	"fmt"
	"strings"

	"warren/bridge/uri"
)

// Standby makes a new cluster the warm standby of another.
type Standby struct {
	Follow    string // see URLs
	AllowHTTP bool
}

// URLs returns the primary's management URLs, with their credentials.
func (s Standby) URLs() []string { return strings.Fields(s.Follow) }

func (s Standby) validate() error {
	for _, url := range s.URLs() {
		u, err := uri.ParseHTTP(url)
		if err != nil {
			return fmt.Errorf("standby.follow: %w", err)
		}
		if err := u.CheckConfidential(); err != nil && !s.AllowHTTP {
			return fmt.Errorf("standby.follow: %w, or set standby.allow_http = true", err)
		}
	}
	return nil
}

func standbyRows(s *Standby) []Row {
	follow := text(&s.Follow).secret().printIfSet()
	return withPrefix("standby.", []Row{
		{Key: "follow", Env: "WARREN_STANDBY_FOLLOW", Value: follow, Effect: AtBootstrap, Example: "https://standby:s3cret@east1:15671",
			Text: "Makes a new cluster a [warm standby](../operate/standby.md), which serves no clients. The value is one or more management URLs of the primary, separated by spaces."},
		{Key: "follow_file", Env: "WARREN_STANDBY_FOLLOW_FILE", Value: fromFile(follow), Effect: AtBootstrap, Example: "/etc/warren/primary",
			Text: "A file that contains those URLs."},
		{Key: "allow_http", Env: "WARREN_STANDBY_ALLOW_HTTP", Value: boolean(&s.AllowHTTP).printIfSet(), Effect: AtBootstrap, Default: "false", Example: "true",
			Text: "Allows URLs of other machines without TLS. Messages and password hashes then cross the network unencrypted."},
	})
}
