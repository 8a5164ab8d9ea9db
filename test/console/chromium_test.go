//go:build cyrus

package console

import (
	"bufio"
	"encoding/json"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"murder/test/kit/harness"
)

// browser is one tab of headless Chromium, driven by the DevTools protocol over a pipe. The few calls needed here do
// not justify the generated bindings, which take minutes to compile.
type browser struct {
	t       *testing.T
	to      *os.File
	from    *os.File
	reader  *bufio.Reader
	session string
	lastID  int
	events  []message
}

type params map[string]any

type message struct {
	ID     int             `json:"id"`
	Method string          `json:"method"`
	Params json.RawMessage `json:"params"`
	Result json.RawMessage `json:"result"`
	Error  json.RawMessage `json:"error"`
}

func startBrowser(t *testing.T) *browser {
	in, to, err := os.Pipe()
	check(t, err)
	from, out, err := os.Pipe()
	check(t, err)
	profile, err := os.MkdirTemp("", "chromium")
	check(t, err)
	cmd := exec.Command("chromium", "--headless", "--remote-debugging-pipe", "--user-data-dir="+profile,
		"--no-sandbox", // the tests run as root
		"--disable-gpu", "--disable-dev-shm-usage", "--no-first-run", "--disable-extensions",
		// It must not contact any other host.
		"--disable-background-networking", "--disable-component-update", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*")
	cmd.ExtraFiles, cmd.SysProcAttr = []*os.File{in, out}, harness.ChildAttr()
	check(t, cmd.Start())
	in.Close()
	out.Close()
	t.Cleanup(func() {
		syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		cmd.Wait()
		to.Close()
		from.Close()
		os.RemoveAll(profile)
	})
	b := &browser{t: t, to: to, from: from, reader: bufio.NewReader(from)}
	target := call[struct{ TargetID string }](b, "Target.createTarget", params{"url": "about:blank"})
	b.session = call[struct{ SessionID string }](b, "Target.attachToTarget", params{"targetId": target.TargetID, "flatten": true}).SessionID
	for eval[string](b, "document.readyState") != "complete" { // or its load event would pass for that of the first page
		time.Sleep(10 * time.Millisecond)
	}
	for _, domain := range []string{"Page", "Network", "Log"} {
		b.do(domain+".enable", params{})
	}
	b.do("Emulation.setFocusEmulationEnabled", params{"enabled": true})
	return b
}

func (b *browser) read() (m message) {
	b.t.Helper()
	b.from.SetReadDeadline(time.Now().Add(2 * time.Minute))
	data, err := b.reader.ReadBytes(0)
	check(b.t, err)
	if check(b.t, json.Unmarshal(data[:len(data)-1], &m)); m.Method != "" {
		b.events = append(b.events, m)
	}
	return m
}

func call[Result any](b *browser, method string, p params) (result Result) {
	b.t.Helper()
	b.lastID++
	data, err := json.Marshal(struct {
		ID      int    `json:"id"`
		Session string `json:"sessionId,omitempty"`
		Method  string `json:"method"`
		Params  params `json:"params"`
	}{b.lastID, b.session, method, p})
	check(b.t, err)
	_, err = b.to.Write(append(data, 0))
	check(b.t, err)
	for {
		if m := b.read(); m.ID == b.lastID {
			if m.Error != nil {
				b.t.Fatalf("%s: %s", method, m.Error)
			}
			check(b.t, json.Unmarshal(m.Result, &result))
			return result
		}
	}
}

func (b *browser) do(method string, p params) {
	b.t.Helper()
	call[struct{}](b, method, p)
}

// eval runs a script in the page. The page's security policy does not apply to the debugger.
func eval[Value any](b *browser, script string) Value {
	b.t.Helper()
	r := call[struct {
		Result           struct{ Value Value }
		ExceptionDetails json.RawMessage
	}](b, "Runtime.evaluate", params{"expression": script, "returnByValue": true})
	if r.ExceptionDetails != nil {
		b.t.Fatalf("%s", r.ExceptionDetails)
	}
	return r.Result.Value
}

// load waits for the page that an action opens.
func (b *browser) load(action func()) {
	b.t.Helper()
	next := len(b.events)
	for action(); ; next++ {
		for next == len(b.events) {
			b.read()
		}
		if b.events[next].Method == "Page.loadEventFired" {
			return
		}
	}
}

func (b *browser) open(url string) {
	b.t.Helper()
	b.load(func() { b.do("Page.navigate", params{"url": url}) })
}

func (b *browser) press(key string) {
	b.t.Helper()
	b.do("Input.dispatchKeyEvent", map[string]params{
		"Tab":   {"type": "rawKeyDown", "key": "Tab", "windowsVirtualKeyCode": 9},
		"Enter": {"type": "keyDown", "key": "Enter", "windowsVirtualKeyCode": 13, "text": "\r"},
	}[key])
}

func (b *browser) show(width int, scheme string) {
	b.t.Helper()
	b.do("Emulation.setDeviceMetricsOverride", params{"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": false})
	b.do("Emulation.setEmulatedMedia", params{"features": []params{{"name": "prefers-color-scheme", "value": scheme}}})
}

// screenshot returns the whole page as PNG.
func (b *browser) screenshot() []byte {
	b.t.Helper()
	size := eval[[2]int](b, "[innerWidth, Math.min(document.documentElement.scrollHeight, 1800)]")
	clip := params{"x": 0, "y": 0, "width": size[0], "height": size[1], "scale": 1}
	return call[struct{ Data []byte }](b, "Page.captureScreenshot", params{"captureBeyondViewport": true, "clip": clip}).Data
}
