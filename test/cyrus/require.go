package cyrus

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
)

// installLine is what brings the programs that the stories use.
const installLine = "apt-get install --no-install-recommends cyrus-imapd cyrus-murder cyrus-pop3d cyrus-clients cyrus-admin " +
	"sasl2-bin libsasl2-modules libsasl2-modules-db swaks curl python3 util-linux"

var namespacesError = sync.OnceValue(tryNamespaces)

// Missing says what keeps the rig, and the named further programs, from running here; empty if nothing.
func Missing(programs ...string) []string {
	if runtime.GOOS != "linux" {
		return []string{"Linux (namespaces, many loopback addresses); this is " + runtime.GOOS}
	}
	var missing, absent []string
	if os.Geteuid() != 0 {
		missing = append(missing, "root (ports below 1024, private namespaces, the user cyrus)")
	}
	if in, err := Release("").installation(); err != nil {
		absent = append(absent, fmt.Sprintf("Cyrus (%v)", err))
	} else {
		for _, p := range []string{"imapd", "lmtpd", "pop3d", "mupdate", "ctl_mboxlist", "ctl_cyrusdb"} {
			if !in.has(p) {
				absent = append(absent, filepath.Join(in.root, in.programs, p))
			}
		}
	}
	for _, p := range append([]string{"sh", "mount", "setpriv", "saslpasswd2"}, programs...) {
		if _, err := exec.LookPath(p); err != nil {
			absent = append(absent, p)
		}
	}
	if _, err := user.Lookup("cyrus"); errors.As(err, new(user.UnknownUserError)) {
		absent = append(absent, "the user cyrus")
	}
	if len(absent) > 0 {
		missing = append(missing, fmt.Sprintf("%s (try: %s)", strings.Join(absent, ", "), installLine))
	}
	if len(missing) == 0 {
		if err := namespacesError(); err != nil {
			missing = append(missing, fmt.Sprintf("mount and process namespaces: %v", err))
		}
	}
	return missing
}

// HasHTTP reports whether Cyrus has httpd, which Debian packages as cyrus-caldav.
func HasHTTP() bool {
	in, err := Release("").installation()
	return err == nil && in.has("httpd")
}

// Require skips the test where the rig cannot run.
func Require(t testing.TB, programs ...string) {
	t.Helper()
	missing := Missing(programs...)
	if len(missing) == 0 {
		return
	}
	Lacking(t, strings.Join(missing, "; "))
}

// Lacking skips the test for want of something, or fails it when MURDER_REQUIRE_CYRUS says that
// nothing may be wanting.
func Lacking(t testing.TB, what string) {
	t.Helper()
	text := "stories with real servers need: " + what
	if slices.Contains([]string{"", "0", "no", "false"}, os.Getenv("MURDER_REQUIRE_CYRUS")) {
		t.Skip(text)
	}
	t.Fatal(text)
}
