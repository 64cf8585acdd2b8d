//go:build browser

package page

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"image"
	"image/color"
	"image/png"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"warren/test/harness"
)

const (
	screenshotBytesMax = 150_000
	demoWarmUp         = 75 * time.Second // findings and the shortest charts need one minute of data
	viewLoadDelay      = 1500 * time.Millisecond
)

// demoViews lists the views to capture for review. If link is set, the screenshot shows that link's target.
var demoViews = []struct{ name, address, linkSelector string }{
	{"overview", "#/?range=60&", ""},
	{"timeline", "#/timeline?", ""},
	{"find-message", "#/timeline?", "main a[href^='#/find-message'][href*='queue=']"},
	{"queue-charts", "#/queues/demo/sms?tab=charts&", ""},
	{"map", "#/map/demo?", ""},
	{"queues", "#/queues?", ""},
	{"queue", "#/queues/demo/emails?", ""},
	{"queue-consumers", "#/queues/demo/emails?tab=consumers&", ""},
	{"queue-settings", "#/queues/demo/sms?tab=settings&", ""},
	{"queue-removals", "#/queues/demo/sms?tab=removals&", ""},
	{"queue-replicas", "#/queues/demo/sms?tab=replicas&", ""},
	{"message", "#/queues/demo/dead-letters?at=1&", ""},
	{"dead-letters", "#/dead-letters?", ""},
	{"trash", "#/trash?", ""},
	{"exchanges", "#/exchanges?", ""},
	{"exchange", "#/exchanges/demo/orders?", ""},
	{"exchange-publish", "#/exchanges/demo/orders?tab=publish&", ""},
	{"exchange-tail", "#/exchanges/demo/orders?tab=tail&", ""},
	{"exchange-route", "#/exchanges/demo/orders?tab=route&", ""},
	{"links", "#/links?", ""},
	{"connections", "#/connections?", ""},
	{"connection", "#/connections?", "warehouse"},
	{"channels", "#/channels?", ""},
	{"channel", "#/consumers?", "mailer"},
	{"consumers", "#/consumers?", ""},
	{"nodes", "#/nodes?", ""},
	{"node", "#/nodes/node1?", ""},
	{"policies", "#/policies?", ""},
	{"limits", "#/limits?", ""},
	{"definitions", "#/definitions?", ""},
	{"users", "#/users?", ""},
	{"user", "#/users/guest?", ""},
	{"vhosts", "#/vhosts?", ""},
	{"vhost", "#/vhosts/demo?", ""},
	{"changes", "#/timeline?show=change&", ""},
	{"refusals", "#/timeline?show=client_error&", ""},
}

// TestScreenshot takes screenshots of `warren up --demo`. Environment variables control the output:
//   - SCREENSHOT is the path for the README's screenshot.
//   - SCREENSHOT_DIR is the directory for screenshots of every view in four styles: light, dark, narrow and
//     Chinese.
//   - SCREENSHOT_VIEWS limits those screenshots to the named views.
//
// If neither path is set, the test does not wait for the charts to fill, and discards its screenshot. The
// Chinese style needs a font; on Debian: apt-get install fonts-wqy-microhei.
func TestScreenshot(t *testing.T) {
	exe := requireChromium(t)
	path, dir := os.Getenv("SCREENSHOT"), os.Getenv("SCREENSHOT_DIR")
	address := startDemo(t)
	if path != "" || dir != "" {
		<-time.After(demoWarmUp)
	}
	b := openBrowser(t, exe)
	b.runActions(chromedp.EmulateViewport(1280, 870), chromedp.Navigate(address))
	b.fillField("username", "guest")
	b.fillField("password", "guest")
	b.click("Log in")
	b.waitUntil("document.querySelector('.charts') && location.hash === '#/?vhost=demo'")

	b.visit("#/map/demo?vhost=demo")
	b.waitForText("payment-worker")
	picture, err := reducePalette(b.captureScreenshot())
	if err != nil || len(picture) > screenshotBytesMax {
		t.Fatalf("the screenshot has %d bytes (%v), want at most %d", len(picture), err, screenshotBytesMax)
	}
	b.writeFile(cmp.Or(path, filepath.Join(t.TempDir(), "readme.png")), picture)
	if dir != "" {
		b.captureViews(dir, strings.Fields(os.Getenv("SCREENSHOT_VIEWS")))
	}
}

// startDemo runs `warren up --demo` until the test ends, and returns the address that it prints.
func startDemo(t *testing.T) string {
	t.Helper()
	cmd := exec.Command(harness.Binary(t), "up", "--demo", "--data-dir", t.TempDir(), "--base-port", fmt.Sprint(harness.BasePort(t, 3)))
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	cmd.Env = append(os.Environ(), "WARREN_STOP_WITH_STDIN=1") // the demo then stops even if the test process crashes
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		stdin.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("warren up: %v: %s", err, &stderr)
		}
	})
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if strings.Contains(lines.Text(), "/#/") {
			return strings.TrimSpace(lines.Text())
		}
	}
	t.Fatal("warren up printed no address")
	return ""
}

// captureViews saves a screenshot of each named view in each style. If names is empty, it captures all views.
func (b *browser) captureViews(dir string, names []string) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		b.t.Fatal(err)
	}
	for _, style := range []struct {
		name, theme, language string
		width, height         int64
	}{
		{"light", "light", "en", 1440, 900}, {"dark", "dark", "en", 1440, 900},
		{"narrow", "light", "en", 390, 844}, {"chinese", "light", "zh", 1440, 900},
	} {
		b.runScript(fmt.Sprintf("localStorage.theme = %q; localStorage.language = %q; window.outdated = true; location.reload()", style.theme, style.language))
		b.waitUntil("!window.outdated && document.querySelector('.view')")
		b.runActions(chromedp.EmulateViewport(style.width, style.height))
		for _, view := range demoViews {
			if len(names) > 0 && !slices.Contains(names, view.name) {
				continue
			}
			b.visit(view.address + "vhost=demo")
			if view.linkSelector != "" {
				b.clickSelector(view.linkSelector)
			}
			<-time.After(viewLoadDelay) // a view may load more after it is first drawn
			b.writeFile(filepath.Join(dir, view.name+"-"+style.name+".png"), b.captureScreenshot())
		}
	}
}

func (b *browser) captureScreenshot() []byte {
	b.t.Helper()
	picture, err := chromedp.Run(b.tab, chromedp.CaptureScreenshot())
	if err != nil {
		b.t.Fatal(err)
	}
	return picture
}

func (b *browser) writeFile(path string, picture []byte) {
	b.t.Helper()
	if err := os.WriteFile(path, picture, 0o644); err != nil {
		b.t.Fatal(err)
	}
}

// reducePalette reduces a PNG to its 256 most frequent colours, to keep the file small. Rare colours change.
func reducePalette(picture []byte) ([]byte, error) {
	original, err := png.Decode(bytes.NewReader(picture))
	if err != nil {
		return nil, err
	}
	size, counts := original.Bounds().Size(), map[color.Color]int{}
	for i := range size.X * size.Y {
		counts[original.At(i%size.X, i/size.X)]++
	}
	colours := slices.SortedFunc(maps.Keys(counts), func(a, b color.Color) int { return counts[b] - counts[a] })
	paletted := image.NewPaletted(original.Bounds(), colours[:min(len(colours), 256)])
	nearest := map[color.Color]uint8{}
	for _, c := range colours {
		nearest[c] = uint8(paletted.Palette.Index(c))
	}
	for i := range paletted.Pix {
		paletted.Pix[i] = nearest[original.At(i%size.X, i/size.X)]
	}
	var out bytes.Buffer
	err = png.Encode(&out, paletted)
	return out.Bytes(), err
}
