// Package browser drives headless Chromium for the tests of the web console.
//
// It speaks the few commands it needs of the DevTools protocol (https://chromedevtools.github.io/devtools-protocol/)
// over a pipe. chromedp v0.25.0 would add 70 packages, and 15 s of CPU time, to a first build of the tests.
package browser

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/lab/harness"
)

const timeout = 90 * time.Second // generous, for busy machines

// A Browser is one tab. Its methods fail the test on any error, and are not safe for concurrent use.
type Browser struct {
	t        testing.TB
	commands *os.File
	replies  *os.File
	reader   *bufio.Reader
	session  string
	lastID   int
}

// Start starts Chromium, and skips the test if it is not in PATH. The test fails if a page throws an exception or
// violates its content security policy.
func Start(t testing.TB) *Browser {
	t.Helper()
	return StartWith(t, func(args ...string) *exec.Cmd { return exec.Command(args[0], args[1:]...) })
}

// StartWith is like Start, and lets command decide how Chromium runs, such as in another network namespace.
func StartWith(t testing.TB, command func(args ...string) *exec.Cmd) *Browser {
	t.Helper()
	testscope.NeedsServer(t)
	path, err := exec.LookPath("chromium")
	if err != nil {
		t.Skip("chromium is not installed; make test installs it")
	}

	dir := t.TempDir()
	cmd := command(path, "--headless", "--remote-debugging-pipe", "--user-data-dir="+dir, "--no-first-run",
		"--disable-gpu", "--disable-extensions", "--disable-background-networking", "--disable-component-update",
		"--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*", "--hide-scrollbars",
		"--ignore-certificate-errors") // the daemons have a private CA
	if os.Getuid() == 0 {
		cmd.Args = append(cmd.Args, "--no-sandbox") // Chromium refuses to start otherwise
	}
	cmd.Env = append(os.Environ(), "XDG_CONFIG_HOME="+dir, "XDG_CACHE_HOME="+dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var output strings.Builder
	cmd.Stderr = &output
	cmd.WaitDelay = 10 * time.Second // Wait returns when all of Chromium's processes are gone

	b := &Browser{t: t}
	input, commands, err := os.Pipe()
	b.check(err)
	replies, results, err := os.Pipe()
	b.check(err)
	cmd.ExtraFiles = []*os.File{input, results}
	b.commands = commands
	b.replies = replies
	b.reader = bufio.NewReader(replies)

	b.check(errors.Join(cmd.Start(), input.Close(), results.Close()))
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // fails only if it has exited
		_ = cmd.Wait()
		_ = commands.Close()
		_ = replies.Close()
		if b.session == "" {
			t.Logf("Chromium's output:\n%s", &output)
		}
	})

	var tab struct{ TargetID, SessionID string }
	b.Call("Target.createTarget", Params{"url": "about:blank"}, &tab)
	b.Call("Target.attachToTarget", Params{"targetId": tab.TargetID, "flatten": true}, &tab)
	b.session = tab.SessionID

	b.Call("Runtime.enable", nil, nil)
	b.Call("Log.enable", nil, nil)
	b.Call("Page.enable", nil, nil)
	b.Call("Page.addScriptToEvaluateOnNewDocument", Params{"source": trackScript}, nil)
	b.Call("Emulation.setFocusEmulationEnabled", Params{"enabled": true}, nil)
	b.Resize(1440, 900)
	return b
}

// Params are the parameters of a command.
type Params map[string]any

func (b *Browser) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatalf("browser: %v", err)
	}
}

// Call sends a command and decodes its result, unless result is nil.
func (b *Browser) Call(method string, params Params, result any) {
	b.t.Helper()
	b.check(b.call(method, params, result))
}

func (b *Browser) call(method string, params Params, result any) error {
	b.lastID++
	command, err := json.Marshal(struct {
		ID      int    `json:"id"`
		Session string `json:"sessionId,omitempty"`
		Method  string `json:"method"`
		Params  Params `json:"params,omitempty"`
	}{b.lastID, b.session, method, params})
	b.check(err)
	_, err = b.commands.Write(append(command, 0))
	b.check(errors.Join(err, b.replies.SetReadDeadline(time.Now().Add(timeout))))

	for {
		text, err := b.reader.ReadBytes(0)
		b.check(err)
		var message struct {
			ID            int
			Method        string
			Result, Error json.RawMessage
			Params        struct{ Entry struct{ Source string } }
		}
		b.check(json.Unmarshal(text[:len(text)-1], &message))

		switch {
		case message.Method == "Runtime.exceptionThrown" || message.Params.Entry.Source == "security":
			b.t.Errorf("error in the page: %s", text)
		case message.ID != b.lastID:
		case message.Error != nil:
			return fmt.Errorf("%s: %s", method, message.Error)
		case result == nil:
			return nil
		default:
			return json.Unmarshal(message.Result, result)
		}
	}
}

// Resize sets the size of the window in pixels.
func (b *Browser) Resize(width, height int) {
	b.t.Helper()
	b.Call("Emulation.setDeviceMetricsOverride",
		Params{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false}, nil)
}

// Open navigates to url. The present page cannot ask whether to leave.
func (b *Browser) Open(url string) {
	b.t.Helper()
	_, _ = b.eval(`addEventListener("beforeunload", (e) => e.stopImmediatePropagation(), true)`) // it may be loading
	b.Call("Page.navigate", Params{"url": url}, nil)
}

// helpers are available in all expressions.
const helpers = `const $ = (s) => document.querySelector(s), $$ = (s) => [...document.querySelectorAll(s)],
	find = (s, text) => $$(s).find((e) => e.textContent.includes(text));`

func (b *Browser) eval(expression string) (json.RawMessage, error) {
	var reply struct {
		Result           struct{ Value json.RawMessage }
		ExceptionDetails *struct{ Exception struct{ Description string } }
	}
	err := b.call("Runtime.evaluate", Params{
		"expression":    "(async () => {" + helpers + "return (" + expression + ")})()",
		"awaitPromise":  true,
		"returnByValue": true,
	}, &reply)
	if err == nil && reply.ExceptionDetails != nil {
		err = errors.New(reply.ExceptionDetails.Exception.Description)
	}
	return reply.Result.Value, err
}

// Eval evaluates a JavaScript expression and returns its value as JSON. The expression may use await, $(selector),
// $$(selector) and find(selector, text).
func (b *Browser) Eval(format string, args ...any) string {
	b.t.Helper()
	value, err := b.eval(fmt.Sprintf(format, args...))
	b.check(err)
	return string(value)
}

// Await waits until an expression as for Eval is truthy.
func (b *Browser) Await(format string, args ...any) {
	b.t.Helper()
	expression := fmt.Sprintf(format, args...)
	err := harness.Poll(context.Background(), timeout, expression, func(context.Context) error {
		value, err := b.eval("Boolean(" + expression + ")")
		if err == nil && string(value) != "true" {
			err = errors.New("false")
		}
		return err
	})
	if err != nil {
		b.t.Fatalf("%v\nthe page shows: %s", err, b.Eval("document.body.innerText"))
	}
}

// trackScript keeps the requests that have no response yet.
const trackScript = `{
	const send = fetch;
	window.pendingRequests = new Set();
	window.fetch = (...args) => {
		const request = send(...args).finally(() => pendingRequests.delete(request));
		pendingRequests.add(request);
		return request;
	};
}`

// AwaitResponses lets the page draw, and waits for the responses to its requests and to those that follow from them.
// It gives up after a few rounds, because a page that polls may never be idle.
func (b *Browser) AwaitResponses() {
	b.t.Helper()
	for range 3 {
		b.Eval(`(await new Promise(requestAnimationFrame), await Promise.allSettled(pendingRequests),
			await new Promise(requestAnimationFrame))`)
	}
}

// Click waits for the element that an expression yields and clicks its center with the mouse.
func (b *Browser) Click(format string, args ...any) {
	b.t.Helper()
	b.ClickAt(0.5, fmt.Sprintf(format, args...))
}

// aimScript returns the point to click in an element. If the page moves before the click arrives, it discards the
// click and leaves clickMissed set. A disabled element gets no click events.
const aimScript = `((e) => {
	e.scrollIntoView({block: "center"});
	const box = e.getBoundingClientRect();
	const at = {x: box.x + box.width * %g, y: box.y + box.height / 2};
	const aimed = document.elementFromPoint(at.x, at.y);
	window.clickGuard?.abort();
	window.clickGuard = new AbortController();
	window.clickMissed = !aimed?.closest(":disabled");
	addEventListener("click", (event) => {
		window.clickMissed = !aimed?.contains(event.target);
		if (window.clickMissed) {
			event.preventDefault();
			event.stopImmediatePropagation();
		}
	}, {capture: true, once: true, signal: window.clickGuard.signal});
	return at;
})(%s)`

// ClickAt is like Click, but clicks at a fraction of the element's width.
func (b *Browser) ClickAt(fraction float64, element string) {
	b.t.Helper()
	for range 5 {
		b.Await("%s", element)
		var at struct{ X, Y float64 }
		b.check(json.Unmarshal([]byte(b.Eval(aimScript, fraction, element)), &at))

		for _, kind := range []string{"mousePressed", "mouseReleased"} {
			b.Call("Input.dispatchMouseEvent",
				Params{"type": kind, "x": at.X, "y": at.Y, "button": "left", "clickCount": 1}, nil)
		}

		// An error means that the click has started to load another page.
		if missed, _ := b.eval("(window.clickGuard?.abort(), window.clickMissed === true)"); string(missed) != "true" {
			return
		}
	}
}

// Hover waits for the element that an expression yields, and moves the mouse to a fraction of its width.
func (b *Browser) Hover(fraction float64, element string) {
	b.t.Helper()
	b.mouse("mouseMoved", "none", fraction, element)
}

// Drag is like Hover, but moves from one fraction to another with the button held.
func (b *Browser) Drag(from, to float64, element string) {
	b.t.Helper()
	b.mouse("mousePressed", "left", from, element)
	b.mouse("mouseMoved", "left", to, element)
	b.mouse("mouseReleased", "left", to, element)
}

func (b *Browser) mouse(kind, button string, fraction float64, element string) {
	b.t.Helper()
	b.Await("%s", element)
	var box struct{ X, Y, Width, Height float64 }
	b.check(json.Unmarshal([]byte(b.Eval("%s.getBoundingClientRect().toJSON()", element)), &box))
	b.Call("Input.dispatchMouseEvent",
		Params{"type": kind, "x": box.X + fraction*box.Width, "y": box.Y + box.Height/2, "button": button}, nil)
}

// Press presses a key, given as a character or as Tab, Enter, Escape, ArrowLeft, ArrowRight or ArrowDown.
func (b *Browser) Press(key string) {
	b.t.Helper()
	keyCodes := map[string]int{"Tab": 9, "Enter": 13, "Escape": 27, "ArrowLeft": 37, "ArrowRight": 39, "ArrowDown": 40}
	code, isNamed := keyCodes[key]
	text := ""
	switch {
	case !isNamed:
		text = key
	case key == "Enter":
		text = "\r"
	}

	for _, kind := range []string{"keyDown", "keyUp"} {
		b.Call("Input.dispatchKeyEvent", Params{"type": kind, "key": key, "text": text, "windowsVirtualKeyCode": code}, nil)
	}
}

// Type enters text into the element that has the focus.
func (b *Browser) Type(text string) {
	b.t.Helper()
	b.Call("Input.insertText", Params{"text": text}, nil)
}

// Fill waits for the input that a CSS selector matches, and types text over its content.
func (b *Browser) Fill(selector, text string) {
	b.t.Helper()
	b.Await("$(%q)", selector)
	b.Eval("($(%q).focus(), $(%[1]q).select())", selector)
	b.Type(text)
}

const screenshotsEnv = "PGCTL_SCREENSHOTS"

// Screenshot saves the window as NAME.png in the directory $PGCTL_SCREENSHOTS, if that is set.
func (b *Browser) Screenshot(name string) {
	b.t.Helper()
	if os.Getenv(screenshotsEnv) != "" {
		b.capture(name, nil)
	}
}

// ScreenshotPage is like Screenshot, but saves the whole page in the theme "light" or "dark".
func (b *Browser) ScreenshotPage(name, theme string) {
	b.t.Helper()
	if os.Getenv(screenshotsEnv) == "" {
		return
	}

	scheme := Params{"name": "prefers-color-scheme", "value": theme}
	b.Call("Emulation.setEmulatedMedia", Params{"features": []Params{scheme}}, nil)
	clip := b.Eval(`{x: 0, y: 0, scale: 1, width: innerWidth, height: Math.min(document.body.scrollHeight, 3000)}`)
	b.capture(name, Params{"clip": json.RawMessage(clip), "captureBeyondViewport": true, "optimizeForSpeed": true})
}

func (b *Browser) capture(name string, params Params) {
	b.t.Helper()
	var image struct{ Data []byte }
	b.Call("Page.captureScreenshot", params, &image)
	b.check(os.WriteFile(os.Getenv(screenshotsEnv)+"/"+name+".png", image.Data, 0o644))
}
