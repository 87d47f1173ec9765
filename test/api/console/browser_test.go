// Package console tests the web console in Chromium.
package console

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

var screenshots = flag.String("screenshots", "", "save an image of each checked view of the console in this directory")

// browser drives one Chromium page through the DevTools protocol: NUL-terminated JSON on descriptors 3 and 4.
type browser struct {
	t       *testing.T
	in      *os.File
	out     *bufio.Reader
	id      int
	session string
}

// newBrowser starts Chromium, with env added to its environment.
func newBrowser(t *testing.T, env ...string) *browser {
	t.Helper()
	const program = "chromium-headless-shell"
	testkit.Requires(t, program)
	b := &browser{t: t}
	commands, in, err := os.Pipe()
	b.check(err)
	out, responses, err := os.Pipe()
	b.check(err)
	cmd := exec.Command(program, "--no-sandbox", "--disable-gpu", "--remote-debugging-pipe")
	cmd.Env = append(os.Environ(), env...)
	cmd.ExtraFiles = []*os.File{commands, responses}
	chromium := testkit.Start(t, cmd)
	commands.Close()
	responses.Close()
	t.Cleanup(func() {
		in.Close() // Chromium exits
		out.Close()
		chromium.Wait(t)
	})
	b.in, b.out = in, bufio.NewReader(out)
	page := b.call("Target.createTarget", `{"url":"about:blank"}`).TargetID
	b.session = b.call("Target.attachToTarget", `{"targetId":%q,"flatten":true}`, page).SessionID
	b.call("Runtime.enable", `{}`)
	return b
}

func (b *browser) check(err error) {
	b.t.Helper()
	testkit.Must(b.t, err)
}

type browserResult struct {
	TargetID, SessionID string
	Data                []byte
	Result              struct{ Value any }
}

// call runs a command. The result is empty if it fails, as it can during a navigation.
func (b *browser) call(method, params string, args ...any) browserResult {
	b.t.Helper()
	b.id++
	_, err := fmt.Fprintf(b.in, `{"id":%d,"sessionId":%q,"method":%q,"params":%s}`+"\x00",
		b.id, b.session, method, fmt.Sprintf(params, args...))
	b.check(err)
	for {
		data, err := b.out.ReadBytes(0)
		b.check(err)
		var message struct {
			ID     int
			Method string
			Result browserResult
		}
		b.check(json.Unmarshal(data[:len(data)-1], &message))
		if message.Method == "Runtime.exceptionThrown" {
			b.t.Errorf("uncaught exception: %s", data[:len(data)-1])
		}
		if message.ID == b.id {
			return message.Result
		}
	}
}

func (b *browser) open(url string) { b.call("Page.navigate", `{"url":%q}`, url) }

// eval runs JavaScript in which $ is querySelector. It waits for a result that is a promise.
func (b *browser) eval(script string) any {
	quoted, err := json.Marshal("{ const $ = (s) => document.querySelector(s); " + script + "}")
	b.check(err)
	return b.call("Runtime.evaluate", `{"expression":%s,"awaitPromise":true}`, quoted).Result.Value
}

// until repeats a script until its result is true.
func (b *browser) until(script string, args ...any) {
	b.t.Helper()
	script = fmt.Sprintf(script, args...)
	testkit.Eventually(b.t, script, func() error {
		if got := b.eval(script); got != true {
			return fmt.Errorf("it returns %v on this page:\n%v", got, b.eval("document.body.innerText"))
		}
		return nil
	})
}

// see waits for visible text, with white space collapsed.
func (b *browser) see(selector, text string) {
	b.t.Helper()
	b.until(`const e = $(%q); e.checkVisibility() && e.innerText.replace(/\s+/g, ' ').includes(%q)`, selector, text)
}

// click clicks an element once a mouse could: it is visible and enabled, and nothing covers it.
func (b *browser) click(selector string) {
	b.t.Helper()
	b.until(`const e = $(%q); e.scrollIntoView({block: 'center'}); const r = e.getClientRects()[0];
		e.contains(document.elementFromPoint(r.x + r.width / 2, r.y + r.height / 2)) && !e.disabled && !e.click()`, selector)
}

// miss waits until a text is not visible in an element.
func (b *browser) miss(selector, text string) {
	b.t.Helper()
	b.until(`const e = $(%q); !e.checkVisibility() || !e.innerText.replace(/\s+/g, ' ').includes(%q)`, selector, text)
}

// typeLine types text into a field, and presses Enter.
func (b *browser) typeLine(selector, text string) {
	b.t.Helper()
	b.until(`const e = $(%q); e.focus(); document.activeElement === e`, selector)
	b.call("Input.insertText", `{"text":%q}`, text)
	b.call("Input.dispatchKeyEvent", `{"type":"keyDown","key":"Enter","text":"\r","windowsVirtualKeyCode":13}`)
}

// screenshot saves the page in the directory that -screenshots names, if any.
func (b *browser) screenshot(name string) {
	if *screenshots != "" {
		image := b.call("Page.captureScreenshot", `{"captureBeyondViewport":true}`).Data
		b.check(os.WriteFile(filepath.Join(*screenshots, name+".png"), image, 0o644))
	}
}

// enter fills in a field, and submits its form if it has one.
func (b *browser) enter(selector, text string) {
	b.t.Helper()
	b.until(`const e = $(%q); if (e.checkVisibility()) {
		e.value = %q; e.dispatchEvent(new Event('input', {bubbles: true})); e.form?.requestSubmit(); true
	}`, selector, text)
}
