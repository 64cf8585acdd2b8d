package manual

import (
	"fmt"
	"io/fs"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

const indexPage = "docs/README.md"

var (
	// targetPattern matches the target of an inline link, a link definition or an HTML element.
	targetPattern  = regexp.MustCompile(`(?m)\]\(([^()\s]*)(?: +"[^"]*")?\)|^\[[^\]^]+\]: +(\S+)|\b(?:href|src|srcset)="([^"]+)"`)
	pageRefPattern = regexp.MustCompile("^`[\\w./-]+\\.md(#[\\w-]+)?`$")
	mentionPattern = regexp.MustCompile(`\bdocs/[\w./-]+\.md\b(#[\w-]+)?`)
)

// link is a reference to a file of the repository.
type link struct {
	position     string // file:line
	file, anchor string
}

// links returns the page's relative links and images.
func (p *page) links() (links []link) {
	text := blankMatches(codeSpanPattern, p.prose)
	for _, at := range targetPattern.FindAllStringIndex(text, -1) {
		target := strings.Join(targetPattern.FindStringSubmatch(text[at[0]:at[1]])[1:], "")
		l := link{position: fmt.Sprintf("%s:%d", p.path, lineAt(text, at[0])), file: p.path}
		switch u, err := url.Parse(target); {
		case err != nil:
			l.file = target
		case u.Scheme != "":
			continue
		case u.Path == "":
			l.anchor = u.Fragment
		default:
			l.file, l.anchor = path.Join(path.Dir(p.path), u.Path), u.Fragment
		}
		links = append(links, l)
	}
	return links
}

// brokenLinks describes each link whose file or anchor is missing.
func brokenLinks(root fs.FS, pages []*page, links []link) (problems []string) {
	for _, l := range links {
		if _, err := fs.Stat(root, l.file); err != nil {
			problems = append(problems, fmt.Sprintf("%s: %s does not exist", l.position, l.file))
		} else if p := findPage(pages, l.file); p != nil && l.anchor != "" && !slices.Contains(p.anchors, l.anchor) {
			problems = append(problems, fmt.Sprintf("%s: %s has no anchor #%s", l.position, l.file, l.anchor))
		}
	}
	return problems
}

func reportProblems(t *testing.T, problems []string) {
	t.Helper()
	for _, problem := range problems {
		t.Error(problem)
	}
}

func TestLinkTargetsExist(t *testing.T) {
	root := repository(t)
	pages := readPages(t, root)
	for _, p := range pages {
		reportProblems(t, brokenLinks(root, pages, p.links()))
	}
}

func TestBrokenLinks(t *testing.T) {
	root := fstest.MapFS{
		"docs/a.md": {Data: []byte("# A\n[ok](#a) [`ok`](../b.md#b) [ok](https://example.com/x) `[code](x.md)`\n" +
			"[two\nlines](b.md) ![image](a.png)\n[anchor](../b.md#a)\n\n[defined]: c.md\n")},
		"b.md": {Data: []byte("# B\n")},
	}
	pages := readPages(t, root)
	want := []string{
		"docs/a.md:4: docs/b.md does not exist", "docs/a.md:4: docs/a.png does not exist",
		"docs/a.md:5: b.md has no anchor #a", "docs/a.md:7: docs/c.md does not exist",
	}
	if got := brokenLinks(root, pages, findPage(pages, "docs/a.md").links()); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAllPagesReachableFromIndex(t *testing.T) {
	pages := readPages(t, repository(t))
	reached := map[*page]bool{}
	var visit func(*page)
	visit = func(p *page) {
		if p == nil || reached[p] {
			return
		}
		reached[p] = true
		for _, l := range p.links() {
			visit(findPage(pages, l.file))
			visit(findPage(pages, path.Join(l.file, "README.md"))) // GitHub shows README.md for a link to a directory
		}
	}
	visit(findPage(pages, indexPage))
	for _, p := range pages {
		if strings.HasPrefix(p.path, "docs/") && !reached[p] {
			t.Errorf("no links lead from %s to %s", indexPage, p.path)
		}
	}
}

func TestPageReferencesAreLinks(t *testing.T) {
	for _, p := range readPages(t, repository(t)) {
		text := blankMatches(linkPattern, p.prose)
		for _, at := range codeSpanPattern.FindAllStringIndex(text, -1) {
			if span := text[at[0]:at[1]]; pageRefPattern.MatchString(span) {
				t.Errorf("%s:%d: make %s a link", p.path, lineAt(text, at[0]), span)
			}
		}
	}
}

func TestPagesMentionedInSourceExist(t *testing.T) {
	root := repository(t)
	var links []link
	for _, name := range listFiles(t, root, ".") {
		if path.Ext(name) == ".md" || strings.HasPrefix(name, "test/install/manual/") || strings.Contains(name, "/testdata/") {
			continue
		}
		data, err := fs.ReadFile(root, name)
		if err != nil {
			t.Fatal(err)
		}
		text := string(data)
		if !strings.Contains(text, "docs/") || strings.ContainsRune(text, 0) {
			continue
		}
		for _, at := range mentionPattern.FindAllStringIndex(text, -1) {
			file, anchor, _ := strings.Cut(text[at[0]:at[1]], "#")
			links = append(links, link{fmt.Sprintf("%s:%d", name, lineAt(text, at[0])), file, anchor})
		}
	}
	if len(links) == 0 {
		t.Fatal("found no mention of a page")
	}
	reportProblems(t, brokenLinks(root, readPages(t, root), links))
}

// TestReleasedLinksStillWork covers the links in released alerts, findings, messages, charts and the web UI. Users have
// copies of those, so a link must work even after the source has stopped naming it. Only add to the list.
func TestReleasedLinksStillWork(t *testing.T) {
	const list = "test/install/manual/testdata/released-links.txt"
	root := repository(t)
	text, err := fs.ReadFile(root, list)
	if err != nil {
		t.Fatal(err)
	}
	var links []link
	for i, target := range strings.Fields(string(text)) {
		file, anchor, _ := strings.Cut(target, "#")
		links = append(links, link{fmt.Sprintf("%s:%d", list, i+1), file, anchor})
	}
	if len(links) == 0 {
		t.Fatalf("%s is empty", list)
	}
	reportProblems(t, brokenLinks(root, readPages(t, root), links))
}
