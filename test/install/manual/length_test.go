package manual

import (
	"regexp"
	"strings"
	"testing"
	"unicode"
)

// wordsMax is the budget for the prose of the README, CONTRIBUTING.md and the manual.
const wordsMax = 36_900

var linkDefinitionPattern = regexp.MustCompile(`(?m)^\[[^\]^]+\]: .*$`)

// wordCount counts the words of prose. A word is delimited by spaces or table pipes and has a letter or a
// digit. Code blocks, comments and link targets are not counted.
func (p *page) wordCount() (n int) {
	text := linkPattern.ReplaceAllString(blankMatches(linkDefinitionPattern, p.prose), "$1")
	for word := range strings.FieldsSeq(strings.ReplaceAll(text, "|", " ")) {
		if strings.ContainsFunc(word, func(r rune) bool { return unicode.In(r, unicode.Letter, unicode.Digit) }) {
			n++
		}
	}
	return n
}

func isADR(p *page) bool { return strings.HasPrefix(p.path, "docs/internals/adr/") }

func TestManualWordBudget(t *testing.T) {
	total := 0
	for _, p := range readPages(t, repository(t)) {
		inManual := p.path == "README.md" || p.path == "CONTRIBUTING.md" || strings.HasPrefix(p.path, "docs/")
		if inManual && !p.generated && !isADR(p) {
			n := p.wordCount()
			t.Logf("%6d %s", n, p.path)
			total += n
		}
	}
	t.Logf("%6d in total", total)
	if total > wordsMax {
		t.Errorf("the manual has %d words of prose, and the budget is %d: shorten a page", total, wordsMax)
	}
}

func TestWordsCountsOnlyProse(t *testing.T) {
	p := parsePage("a.md", "# One\n<!-- no -->\n- [two three](a.md \"no no\")\n\n| `four` |five|\n|---|:-:|\n```sh\nno\n```\n")
	if got := p.wordCount(); got != 5 {
		t.Errorf("counted %d words, want 5", got)
	}
}
