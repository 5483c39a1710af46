//go:build browser

package browser

import (
	"compress/gzip"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/go-rod/rod"
	"github.com/go-rod/rod/lib/launcher"
	"github.com/go-rod/rod/lib/proto"
)

// patience bounds every wait for the page.
const patience = 90 * time.Second

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// tab is a browser's, used as a person would: by what things say.
type tab struct {
	*testing.T
	page *rod.Page
	home string
}

func openTab(t *testing.T, home string) tab {
	// The sandbox cannot be had as root, and the pages are our own.
	chromium := launcher.New().Bin("chromium").Leakless(false).NoSandbox(true).Set("disable-gpu").Set("hide-scrollbars").Set("no-proxy-server").Set("font-render-hinting", "none")
	control, err := chromium.Launch()
	must(t, err)
	t.Cleanup(func() {
		chromium.Kill()
		chromium.Cleanup()
	})
	browser := rod.New().ControlURL(control).Context(t.Context())
	must(t, browser.Connect())
	page, err := browser.Page(proto.TargetCreateTarget{})
	must(t, err)
	watch, watched := page.EachEvent(
		func(e *proto.RuntimeExceptionThrown) {
			t.Errorf("the page throws: %s", e.ExceptionDetails.Exception.Description)
		},
		func(e *proto.LogEntryAdded) {
			if e.Entry.Level == proto.LogLogEntryLevelError && !strings.Contains(e.Entry.URL, "/api/") {
				t.Errorf("the browser complains: %s %s", e.Entry.Text, e.Entry.URL)
			}
		},
		func(e *proto.NetworkRequestWillBeSent) {
			if url := e.Request.URL; !strings.HasPrefix(url, home+"/") && !strings.HasPrefix(url, "data:") {
				t.Errorf("a request leaves for %s", url)
			}
		},
	), make(chan struct{})
	go func() {
		defer close(watched)
		watch()
	}()
	t.Cleanup(func() { <-watched })
	return tab{t, page, home}
}

// look is a screen and a theme.
type look struct {
	name, theme   string
	width, height int
}

var light, dark, phone = look{"light", "light", 1360, 860}, look{"dark", "dark", 1360, 860}, look{"phone", "light", 390, 860}

func (b tab) wear(l look) {
	must(b.T, b.page.SetViewport(&proto.EmulationSetDeviceMetricsOverride{Width: l.width, Height: l.height, DeviceScaleFactor: 1}))
	must(b.T, proto.EmulationSetEmulatedMedia{Features: []*proto.EmulationMediaFeature{{Name: "prefers-color-scheme", Value: l.theme}}}.Call(b.page))
	b.find(`html[style*="`+l.theme+`"]`, "")
}

func (b tab) visit(page string) { must(b.T, b.page.Navigate(b.home+"/#/"+page)) }

func (b tab) eval(function string, args ...any) string {
	b.Helper()
	result, err := b.page.Timeout(patience).Eval(function, args...)
	must(b.T, err)
	return result.Value.String()
}

// find waits for an element whose text matches a regular expression.
func (b tab) find(selector, text string) *rod.Element {
	b.Helper()
	found, err := b.page.Timeout(patience).ElementByJS(rod.Eval(`(s, text) => [...document.querySelectorAll(s)].find((e) => new RegExp(text, 's').test(e.innerText)) ?? null`, selector, text))
	if err != nil {
		b.Fatalf("no %s says %q (%v). The page:\n%.3000s", selector, text, err, b.eval(`() => location.hash + '\n' + document.body.innerText`))
	}
	return found
}

// click uses no mouse: on a live page, things move between aiming and pressing.
func (b tab) click(selector, text string) {
	b.Helper()
	_, err := b.find(selector+":not(:disabled)", text).Eval(`() => this.click()`)
	must(b.T, err)
}

// fill sets the field that has a label.
func (b tab) fill(label, value string) {
	b.Helper()
	_, err := b.find("label", "^"+regexp.QuoteMeta(label)+"$").Eval(`(v) => { this.control.value = v; this.control.dispatchEvent(new Event('input')) }`, value)
	must(b.T, err)
}

// command is the one that the open dialog shows.
func (b tab) command() string {
	return b.eval(`() => document.querySelector('dialog .command code').textContent`)
}

// confirm submits the open dialog, and waits for the word that it is done.
func (b tab) confirm(done string) {
	b.Helper()
	b.click("dialog .end :last-child", "")
	b.find("body:not(:has(dialog)) .toast", done)
}

// barriers holds the page to WCAG 2.1 AA, axe's best practices, and the screen's width.
func (b tab) barriers() string {
	b.Helper()
	if b.eval(`() => typeof axe`) == "undefined" {
		file, err := os.Open("testdata/axe.min.js.gz")
		must(b.T, err)
		defer file.Close()
		unpacked, err := gzip.NewReader(file)
		must(b.T, err)
		source, err := io.ReadAll(unpacked)
		must(b.T, err)
		_, err = proto.RuntimeEvaluate{Expression: string(source)}.Call(b.page)
		must(b.T, err)
	}
	return b.eval(`async () => {
		const { violations } = await axe.run({ resultTypes: ['violations'], preload: false });
		const wide = document.documentElement.scrollWidth > innerWidth ? ['it is wider than the screen'] : [];
		return wide.concat(violations.map((v) => v.id + ': ' + v.nodes[0].html + ' ' + v.nodes[0].failureSummary)).join('\n');
	}`)
}

func (b tab) picture(path string) {
	b.eval(`() => new Promise((drawn) => { scrollTo(0, 0); requestAnimationFrame(() => setTimeout(drawn, 200)) })`)
	image, err := b.page.Screenshot(false, &proto.PageCaptureScreenshot{Format: proto.PageCaptureScreenshotFormatWebp, Quality: new(80)})
	must(b.T, err)
	must(b.T, os.WriteFile(path, image, 0o644))
}
