package diagnosis

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Values fill the slots of a template. A name that ends in _ms is a duration, and one in _bytes is a size.
type Values map[string]any

// Phrase is an English text, with the template and the values from which a client can translate it. If it has
// the value "affected", textAffected follows the template.
type Phrase struct {
	Text     string `json:"text"`
	Template string `json:"template"`
	Values   Values `json:"values"`
}

func newPhrase(template string, v Values) Phrase {
	text := renderTemplate(template, v)
	if _, namesQueues := v["affected"]; namesQueues {
		text += " " + renderTemplate(textAffected, v)
	}
	return Phrase{text, template, v}
}

// slotPattern matches {name}, and {name|one|many}, which chooses by a number. The web UI has the same syntax.
var slotPattern = regexp.MustCompile(`\{(\w+)(?:\|([^|{}]*)\|([^|{}]*))?\}`)

func renderTemplate(template string, v Values) string {
	return slotPattern.ReplaceAllStringFunc(template, func(match string) string {
		m := slotPattern.FindStringSubmatch(match)
		value, ok := v[m[1]]
		switch {
		case !ok:
			return match
		case !strings.Contains(match, "|"):
			return formatValue(m[1], value)
		case fmt.Sprint(value) == "1":
			return m[2]
		}
		return m[3]
	})
}

func formatValue(name string, value any) string {
	switch n := value.(type) {
	case float64:
		return strconv.FormatFloat(n, 'f', -1, 64)
	case int64:
		if strings.HasSuffix(name, "_ms") {
			return formatDuration(time.Duration(n) * time.Millisecond)
		}
	case uint64:
		if strings.HasSuffix(name, "_bytes") {
			return formatSize(float64(n))
		}
	}
	return fmt.Sprint(value)
}

func formatDuration(d time.Duration) string {
	switch s := int64(d.Round(time.Second).Seconds()); {
	case s < 120:
		return fmt.Sprintf("%d s", s)
	case s < 2*3600:
		return fmt.Sprintf("%d min", s/60)
	case s < 2*86400:
		return fmt.Sprintf("%d h", s/3600)
	default:
		return fmt.Sprintf("%d days", s/86400)
	}
}

func formatSize(n float64) string {
	units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"}
	for ; n >= 1024 && len(units) > 1; units = units[1:] {
		n /= 1024
	}
	return strconv.FormatFloat(roundForDisplay(n), 'f', -1, 64) + " " + units[0]
}

// roundForDisplay keeps two decimals below 1, and one below 10.
func roundForDisplay(n float64) float64 {
	switch {
	case math.Abs(n) < 1:
		return math.Round(n*100) / 100
	case math.Abs(n) < 10:
		return math.Round(n*10) / 10
	}
	return math.Round(n)
}
